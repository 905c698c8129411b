package worker

import (
	"context"
	"sync"
	"sync/atomic"
)

// background runs the goroutines that query Temporal, so that Plugin.Close can cancel them and wait
// for them. It is safe for concurrent use.
type background struct {
	running atomic.Int32

	mu     sync.Mutex      // keeps start from adding a goroutine while stop waits
	ctx    context.Context // the goroutines' context, which stop cancels
	cancel context.CancelFunc
	all    sync.WaitGroup
}

func newBackground() *background {
	b := new(background)
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// start runs f on a goroutine. After stop it does nothing.
func (b *background) start(f func(context.Context)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx.Err() != nil {
		return
	}
	b.running.Add(1)
	b.all.Go(func() {
		defer b.running.Add(-1)
		f(b.ctx)
	})
}

func (b *background) isIdle() bool { return b.running.Load() == 0 }

// stop cancels the goroutines, and waits for them.
func (b *background) stop() {
	b.mu.Lock()
	b.cancel()
	b.mu.Unlock()
	b.all.Wait()
}
