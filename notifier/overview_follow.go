package notifier

import (
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/bus"
)

// This file has the goroutine that keeps an Overview current. overview_read.go has its requests to Redis.

// run applies messages to the workflows, and reads the logs of those for which messages are not enough. It compares all
// workflows with Redis when messages may have been lost, and from time to time.
func (o *Overview) run() {
	unsubscribe := o.subscribe()
	defer unsubscribe()

	every := o.hub.options.CheckEvery // between two comparisons
	comparison := time.NewTimer(every)
	defer comparison.Stop()
	compareNow := func() { comparison.Reset(0) }
	if o.hub.options.Sharded { // there is no subscription to wait for
		compareNow()
	}
	var retry backoff.Backoff
	for {
		select {
		case <-o.ctx.Done():
			return
		case <-o.lostChanged:
			every = o.noteSubscription()
			compareNow()
		case <-comparison.C:
			err := o.compare()
			o.setFailure(err)
			if err != nil {
				comparison.Reset(retry.Next())
				continue
			}
			o.markLoaded()
			retry.Failures = 0
			comparison.Reset(every)
		case message := <-o.messages:
			o.receive(message)
			if o.overflow.Swap(false) {
				compareNow()
			}
		case <-o.mayCatchUp():
			if err := o.catchUp(); err != nil {
				o.setFailure(err)
				compareNow()
			}
		}
	}
}

// noteSubscription acts on a change of the subscription, and returns how often to compare from now on. Without messages,
// comparisons alone keep the overview current, for example if the user may not subscribe to patterns.
func (o *Overview) noteSubscription() (compareEvery time.Duration) {
	lost := *o.lost.Load()
	if lost == nil {
		return o.hub.listEvery
	}
	if isTransient(lost) {
		o.setFailure(lost)
	}
	return o.hub.options.CheckEvery
}

// mayCatchUp returns a channel that is ready if there are logs to read now. At the beginning and after a failure it is
// not ready, since the next comparison reads them.
func (o *Overview) mayCatchUp() <-chan struct{} {
	if len(o.unread) == 0 || o.Err() != nil {
		return nil
	}
	return o.loaded // closed after the first comparison
}

func (o *Overview) markLoaded() {
	if !o.Loaded() {
		close(o.loaded)
	}
}

// receive applies a message, or notes that the workflow's log has to be read.
func (o *Overview) receive(message *redis.Message) {
	workflowID, ours := o.hub.log.space.ChannelWorkflow(message.Channel)
	_, willBeRead := o.unread[workflowID]
	if !ours || willBeRead {
		return
	}
	id, body := parseMessage(message.Payload)
	e, err := decode(body)

	o.change(func() []Event {
		w := o.workflows[workflowID]
		if w != nil && id > 0 && id <= w.at.id { // it was in the log when that was read
			return nil
		}
		isNext := w != nil && err == nil && id == w.at.id+1
		if !isNext || w.isOtherRun(&e.Event) { // only the log knows which run is the newest
			o.unread[workflowID] = struct{}{}
			return nil
		}
		return w.takeEntry(e, id)
	})
}

// subscribe subscribes to the channels of all workflows, unless they are sharded: patterns do not match those.
func (o *Overview) subscribe() (end func()) {
	if o.hub.options.Sharded {
		return func() {}
	}
	patterns := o.hub.newBus(bus.Options{Patterns: true})
	patterns.Subscribe(o.hub.log.space.ChannelPattern(), bus.Listener{
		State: func(lost error) {
			o.lost.Store(&lost)
			signal(o.lostChanged)
		},
		Message: func(message *redis.Message) {
			select {
			case o.messages <- message:
			default:
				o.overflow.Store(true)
			}
		},
	})
	return patterns.Close
}

func (o *Overview) setFailure(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failure == nil && err != nil {
		o.failingSince = time.Now()
	}
	o.failure = err
}

// change calls do with mu held, and then passes the events that it returns to OnEvent.
func (o *Overview) change(do func() (news []Event)) {
	o.changing.Lock()
	defer o.changing.Unlock()
	o.mu.Lock()
	news := do()
	o.mu.Unlock()
	if o.options.OnEvent == nil {
		return
	}
	for _, ev := range news {
		o.options.OnEvent(ev)
	}
}
