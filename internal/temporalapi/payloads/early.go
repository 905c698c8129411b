package payloads

import (
	"context"
	"sync"
	"time"

	commonpb "go.temporal.io/api/common/v1"
)

// earlyWrites passes the writes that SelectDriver has started on to Store. It is safe for concurrent use.
type earlyWrites struct {
	byPayload sync.Map // maps a *commonpb.Payload to its *earlyWrite
}

// earlyWrite is a write that runs in the background.
type earlyWrite struct {
	cancel context.CancelFunc
	expiry *time.Timer // forgets the write if the SDK never calls Store

	done  chan struct{} // closed when claim and err are set
	claim map[string]string
	err   error
}

// start calls write in a new goroutine, and gives it as much time as it would have in Store.
func (e *earlyWrites) start(ctx context.Context, payload *commonpb.Payload, write func(context.Context) (map[string]string, error)) *earlyWrite {
	ctx, endWait := waitToStore(ctx)
	ctx, cancel := context.WithCancel(ctx)
	w := &earlyWrite{cancel: cancel, expiry: time.AfterFunc(waitLimit, func() { e.byPayload.Delete(payload) }), done: make(chan struct{})}
	e.byPayload.Store(payload, w)
	go func() {
		w.claim, w.err = write(ctx)
		cancel()
		endWait()
		close(w.done)
	}()
	return w
}

// take removes and returns the write of a payload. It returns nil if there is none.
func (e *earlyWrites) take(payload *commonpb.Payload) *earlyWrite {
	found, _ := e.byPayload.LoadAndDelete(payload)
	w, isStarted := found.(*earlyWrite)
	if isStarted {
		w.expiry.Stop()
	}
	return w
}
