package notifier

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/bus"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// patternWatch tells the follower of the index about new workflow ids. It subscribes to the pattern of their channels.
// If Redis rejects that, it has the follower read the index every CheckEvery instead.
type patternWatch struct {
	hub *Hub
	ids *follower

	isSubscribed atomic.Bool
	rejected     chan struct{} // closed at the first rejection
	reject       sync.Once
}

// run subscribes to the channels of all workflows by pattern, and polls instead if Redis rejects that subscription. It
// returns when the follower ends.
func (w *patternWatch) run() {
	pattern := w.hub.log.space.ChannelPattern()
	unsubscribe := w.hub.patterns.Subscribe(pattern, bus.Listener{State: w.noteState, Message: w.ids.postMessage})
	defer unsubscribe()
	select {
	case <-w.rejected:
	case <-w.ids.ctx.Done():
		return
	}

	// The events of each workflow id still need SUBSCRIBE. Nobody publishes on a channel that is named like the
	// pattern, but a subscription to it shows the follower whether that works.
	unsubscribeChannel := w.hub.bus.Subscribe(pattern, w.ids.listener())
	defer unsubscribeChannel()
	poll := time.NewTicker(w.hub.options.CheckEvery)
	defer poll.Stop()
	for {
		select {
		case <-poll.C:
			if !w.isSubscribed.Load() {
				w.ids.requestRead()
			}
		case <-w.ids.ctx.Done():
			return
		}
	}
}

func (w *patternWatch) noteState(lost error) {
	w.isSubscribed.Store(lost == nil)
	if rediserr.IsCommandRejected(lost) {
		w.reject.Do(func() { close(w.rejected) })
	}
	select {
	case <-w.rejected:
		w.ids.requestRead()
	default:
		w.ids.postState(lost)
	}
}
