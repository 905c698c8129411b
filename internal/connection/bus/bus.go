package bus

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/redislog"
)

// Options are the settings of a Bus. Patterns, Sharded and RetryRejected are optional.
type Options struct {
	ProbeEvery time.Duration // time between two PINGs, at least 50 ms
	Timeout    time.Duration // limit for connecting, and for one command
	Op         string        // operation in errors and logs, such as "notifier: subscribe"
	Family     string        // key family in errors and logs
	Log        *slog.Logger
	Patterns   bool // the names are patterns, as in PSUBSCRIBE
	Sharded    bool // use SSUBSCRIBE; this needs a Cluster client, and allows only one channel
	// RetryRejected is how long the bus waits before it reconnects after Redis has rejected the first subscription on a
	// connection. A change of the listeners ends the wait early. Set it only if the listeners can work without
	// messages.
	RetryRejected time.Duration
}

// Listener has the callbacks for one channel or pattern. They run on the receiving goroutine and must not block.
type Listener struct {
	// State is called with nil each time Redis confirms the subscription: messages that were published before may
	// have been lost. It is called with an error each time the connection fails, and each time Redis rejects the
	// subscription.
	State func(error)
	// Message is called for each message.
	Message func(*redis.Message)
}

// Bus keeps channels subscribed on one connection. It is safe for concurrent use.
type Bus struct {
	client  redis.UniversalClient
	options Options
	changed chan struct{} // tells keepSending that unsent has names

	ctx     context.Context // canceled by Close
	stop    context.CancelFunc
	start   sync.Once
	running sync.WaitGroup // waits for the goroutine that executes run

	mu sync.Mutex // guards the fields below
	// listeners is keyed by channel or pattern. Its slices are replaced and never modified, so callbacks can run
	// without mu.
	listeners   map[string][]*Listener
	unsent      []string        // names whose listeners have changed since Redis was last updated
	unconfirmed map[string]bool // names requested on this connection that Redis has not confirmed yet
	lostSince   time.Time       // when the connection was lost; zero again once Redis confirms a subscription
}

// New returns a bus, which connects at the first call of Subscribe. Close does not close the client.
func New(client redis.UniversalClient, options Options) *Bus {
	quiet := redislog.Discard(context.Background()) // the bus logs a lost connection itself
	ctx, stop := context.WithCancel(quiet)
	return &Bus{
		client:      client,
		options:     options,
		changed:     make(chan struct{}, 1),
		ctx:         ctx,
		stop:        stop,
		listeners:   make(map[string][]*Listener),
		unconfirmed: make(map[string]bool),
	}
}

// Subscribe adds a listener for a channel or pattern, until unsubscribe is called; some messages may still arrive after
// that. It does no I/O: Listener.State reports when the subscription is active.
func (b *Bus) Subscribe(name string, l Listener) (unsubscribe func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.listeners[name] = append(slices.Clip(b.listeners[name]), &l)
	// Subscribe again even if the name has other listeners, so that the new listener gets a confirmation too.
	b.markUnsent(name)
	b.start.Do(func() { b.running.Go(b.run) })
	return func() { b.remove(name, &l) }
}

// Connected reports false from a connection error until Redis confirms a subscription again. It is true
// while there is no subscription.
func (b *Bus) Connected() bool { return b.LostSince().IsZero() }

// LostSince returns when the connection was lost, or the zero time while Connected.
func (b *Bus) LostSince() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.listeners) == 0 {
		return time.Time{}
	}
	return b.lostSince
}

// Close closes the connection and waits for its goroutines.
func (b *Bus) Close() {
	b.stop()
	b.start.Do(func() {}) // keep a later Subscribe from connecting
	b.running.Wait()
}

func (b *Bus) remove(name string, l *Listener) {
	b.mu.Lock()
	defer b.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(b.listeners[name]), func(other *Listener) bool { return other == l })
	if len(others) > 0 {
		b.listeners[name] = others
		return
	}
	delete(b.listeners, name)
	b.markUnsent(name)
}

// markUnsent makes the connection subscribe to a name if that has listeners, and unsubscribe otherwise. The
// caller holds mu.
func (b *Bus) markUnsent(name string) {
	b.unsent = append(b.unsent, name)
	select {
	case b.changed <- struct{}{}:
	default:
	}
}

// resubscribeAll prepares a new connection, which has no subscriptions yet.
func (b *Bus) resubscribeAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unsent = slices.Collect(maps.Keys(b.listeners))
	clear(b.unconfirmed)
}

// takeUnsent returns the names to subscribe to and to unsubscribe from. It marks the added names as unconfirmed.
func (b *Bus) takeUnsent() (added, ended []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range b.unsent {
		if len(b.listeners[name]) > 0 {
			added = append(added, name)
			b.unconfirmed[name] = true
		} else {
			ended = append(ended, name)
		}
	}
	b.unsent = nil
	return added, ended
}

// deliver passes a message to the listeners of its pattern or channel.
func (b *Bus) deliver(m *redis.Message) {
	b.mu.Lock()
	listeners := b.listeners[cmp.Or(m.Pattern, m.Channel)]
	b.mu.Unlock()
	for _, l := range listeners {
		l.Message(m)
	}
}

// confirmed tells the listeners of a name that its subscription is active.
func (b *Bus) confirmed(name string) {
	b.mu.Lock()
	delete(b.unconfirmed, name)
	if !b.lostSince.IsZero() {
		b.lostSince = time.Time{}
		b.options.Log.Info("pub/sub connection restored", "op", b.options.Op, "family", b.options.Family)
	}
	listeners := b.listeners[name]
	b.mu.Unlock()
	for _, l := range listeners {
		l.State(nil)
	}
}

// refused reports Redis' rejection to the listeners whose subscription is not confirmed yet. The other listeners
// keep the connection, and lose no messages. The next probe retries the subscription.
func (b *Bus) refused(err error) {
	var listeners []*Listener
	b.mu.Lock()
	for name := range b.unconfirmed {
		listeners = append(listeners, b.listeners[name]...)
		b.unsent = append(b.unsent, name)
	}
	clear(b.unconfirmed)
	b.mu.Unlock()
	for _, l := range listeners {
		l.State(rediserr.Wrap(b.ctx, b.options.Op, b.options.Family, err))
	}
}

// disconnected tells all listeners of a connection error, and logs the first one of an outage.
func (b *Bus) disconnected(err error) {
	// Count an unrecognized error reply as an outage, because a service that rejects SUBSCRIBE or PING rejects all
	// commands. That is not true for PSUBSCRIBE, which some services do not offer.
	if !b.options.Patterns {
		err = rediserr.AsOutage(err)
	}
	err = rediserr.Wrap(b.ctx, b.options.Op, b.options.Family, err)
	b.mu.Lock()
	if b.lostSince.IsZero() {
		b.lostSince = time.Now()
		b.options.Log.Warn("pub/sub connection lost", "op", b.options.Op, "family", b.options.Family, "error", err)
	}
	var listeners []*Listener
	for _, ofName := range b.listeners {
		listeners = append(listeners, ofName...)
	}
	b.mu.Unlock()
	for _, l := range listeners {
		l.State(err)
	}
}

// silentAfter is the number of probe intervals without any message after which a connection counts as
// dead.
const silentAfter = 3

// errMoved means that the slot of a sharded channel has moved to another master.
var errMoved = errors.New("the channel has moved to another master")

// run is the goroutine of the Bus. It connects, and reconnects after each failure, until Close.
func (b *Bus) run() {
	var retry backoff.Backoff
	for {
		began := time.Now()
		err := b.serveConnection()
		if b.ctx.Err() != nil {
			return
		}
		if cluster, ok := b.client.(*redis.ClusterClient); ok {
			cluster.ReloadState(b.ctx) // the master may have changed; this does not block
		}
		b.disconnected(err)

		if time.Since(began) > backoff.Longest { // the connection has worked for a while
			retry.Failures = 0
		}
		if b.options.RetryRejected > 0 && rediserr.IsCommandRejected(err) {
			select {
			case <-time.After(b.options.RetryRejected):
			case <-b.changed:
			case <-b.ctx.Done():
			}
		}
		if err := retry.Wait(b.ctx); err != nil {
			return
		}
	}
}

// serveConnection serves the subscriptions on one connection until it fails.
func (b *Bus) serveConnection() error {
	pubsub := b.client.Subscribe(b.ctx) // connects with the first command
	defer pubsub.Close()
	b.resubscribeAll()
	if err := b.send(b.ctx, pubsub); err != nil {
		return err
	}

	group, ctx := errgroup.WithContext(b.ctx)
	group.Go(func() error { return b.receive(pubsub) })
	group.Go(func() error {
		defer pubsub.Close() // interrupts receive
		return b.keepSending(ctx, pubsub)
	})
	return group.Wait()
}

// keepSending calls send after each change and for each probe, until the connection fails.
func (b *Bus) keepSending(ctx context.Context, pubsub *redis.PubSub) error {
	probe := time.NewTicker(b.options.ProbeEvery)
	defer probe.Stop()
	for {
		select {
		case <-b.changed:
		case <-probe.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := b.send(ctx, pubsub); err != nil {
			return err
		}
	}
}

// send sends the pending subscribes and unsubscribes, and a PING.
func (b *Bus) send(ctx context.Context, pubsub *redis.PubSub) error {
	ctx, cancel := context.WithTimeout(ctx, b.options.Timeout)
	defer cancel()
	subscribe, unsubscribe := pubsub.Subscribe, pubsub.Unsubscribe
	switch {
	case b.options.Patterns:
		subscribe, unsubscribe = pubsub.PSubscribe, pubsub.PUnsubscribe
	case b.options.Sharded:
		subscribe, unsubscribe = pubsub.SSubscribe, pubsub.SUnsubscribe
	}

	// Each name gets its own command, because ElastiCache Serverless limits the number of arguments, and shards all
	// channels.
	added, ended := b.takeUnsent()
	for _, name := range ended {
		if err := unsubscribe(ctx, name); err != nil {
			return err
		}
	}
	for _, name := range added {
		if err := subscribe(ctx, name); err != nil {
			return err
		}
	}
	return pubsub.Ping(ctx)
}

// receive dispatches messages and confirmations until the connection fails.
func (b *Bus) receive(pubsub *redis.PubSub) error {
	// Pass a canceled context, so that go-redis cannot reconnect by itself after an error. The bus does all
	// reconnecting, because go-redis would not replace a connection that has only gone silent.
	noReconnect, cancel := context.WithCancel(b.ctx)
	cancel()

	hasSubscriptions := false // set once Redis has confirmed a subscription on this connection
	for {
		message, err := pubsub.ReceiveTimeout(noReconnect, silentAfter*b.options.ProbeEvery)
		if hasSubscriptions && rediserr.ReasonOf(err) == rediserr.ReasonDenied {
			b.refused(err)
			continue
		}
		if err != nil {
			return err
		}

		switch m := message.(type) {
		case *redis.Message:
			b.deliver(m)
		case *redis.Subscription:
			switch m.Kind {
			case "subscribe", "psubscribe", "ssubscribe":
				hasSubscriptions = true
				b.confirmed(m.Channel)
			case "sunsubscribe": // Redis ends a sharded subscription when the channel's slot moves
				return errMoved
			}
		}
	}
}
