package activitytask

import (
	"context"
	"sync/atomic"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

// heartbeats sends the plugin's own heartbeats of one attempt.
//
// Each heartbeat replaces the details that the server has stored, so the plugin's heartbeats repeat the last
// details. They do not go through the SDK, which would throttle them and needs the details as Go values. Instead,
// Connection adds a copy of the encoded details that it saw last. The copy is added that late so that a codec in
// an outer gRPC interceptor does not encode it again.
type heartbeats struct {
	server  *server
	token   []byte
	timeout time.Duration // the heartbeat timeout; 0 if there is none

	// sending is a mutex that is held during each heartbeat, including the SDK's, so that old details never
	// overtake new ones. It guards details.
	sending chan struct{}
	details *commonpb.Payloads

	// lastAccepted is when the last successful heartbeat was sent. Before the first one, it is when the task arrived.
	lastAccepted atomic.Pointer[time.Time]
}

func newHeartbeats(s *server, token []byte, timeout time.Duration, details *commonpb.Payloads) *heartbeats {
	h := &heartbeats{server: s, token: token, timeout: timeout, sending: make(chan struct{}, 1), details: proto.CloneOf(details)}
	h.lastAccepted.Store(new(time.Now()))
	return h
}

// silence returns how long the server has had no heartbeat from this worker.
func (h *heartbeats) silence() time.Duration { return time.Since(*h.lastAccepted.Load()) }

// ownHeartbeatKey is the context key that marks the plugin's own heartbeat requests. Its value is the *heartbeats that
// sends the request.
type ownHeartbeatKey struct{}

// send sends a heartbeat, and retries until the server responds or ctx is done.
func (h *heartbeats) send(ctx context.Context) (state *workflowservice.RecordActivityTaskHeartbeatResponse, err error) {
	ctx = context.WithValue(ctx, ownHeartbeatKey{}, h)
	err = h.server.retry(ctx, func() (err error) {
		state, err = h.server.heartbeat(ctx, h.token)
		return err
	})
	return state, err
}

// interceptedKey marks the context of a heartbeat that has passed intercept. If the interceptor is installed twice on a
// connection, the mark keeps the heartbeat from being handled twice.
type interceptedKey struct{}

// intercept adds the last details to a heartbeat of the plugin, and remembers the details of any other heartbeat.
// Connection calls it for each heartbeat of the attempt.
func (h *heartbeats) intercept(
	ctx context.Context, request *workflowservice.RecordActivityTaskHeartbeatRequest, send func(context.Context) error,
) error {
	if ctx.Value(interceptedKey{}) != nil {
		return send(ctx)
	}
	select {
	case h.sending <- struct{}{}:
		defer func() { <-h.sending }()
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
	if ctx.Value(ownHeartbeatKey{}) == h {
		request.Details = proto.CloneOf(h.details)
	} else {
		h.details = proto.CloneOf(request.GetDetails())
	}
	sent := time.Now()
	err := send(context.WithValue(ctx, interceptedKey{}, true))
	if err == nil {
		h.lastAccepted.Store(&sent)
	}
	return err
}

// keepAlive sends heartbeats until ctx is done, often enough for the heartbeat timeout.
func (h *heartbeats) keepAlive(ctx context.Context) {
	interval := unit // send the first heartbeat soon, since the timeout may be nearly over
	for backoff.Sleep(ctx, interval) {
		if _, err := h.send(ctx); isGone(err) {
			return
		}
		interval = h.timeout / 2
	}
}

// causeOf returns the cause with which the SDK would cancel an attempt after this outcome of a heartbeat, or nil.
func causeOf(state *workflowservice.RecordActivityTaskHeartbeatResponse, err error) error {
	switch {
	case isGone(err):
		return err
	case state.GetCancelRequested():
		return temporal.NewCanceledError()
	case state.GetActivityPaused():
		return activity.ErrActivityPaused
	case state.GetActivityReset():
		return activity.ErrActivityReset
	}
	return nil
}
