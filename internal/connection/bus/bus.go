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

// Options are the settings of a Bus. Patterns and Sharded are optional.
type Options struct {
	ProbeEvery time.Duration // time between two PINGs, at least 50 ms
	Timeout    time.Duration // limit for connecting, and for one command
	Op         string        // operation in errors and logs, such as "notifier: subscribe"
	Family     string        // key family in errors and logs
	Log        *slog.Logger
	Patterns   bool // the names are patterns, as in PSUBSCRIBE
	Sharded    bool // there is one name, of a sharded channel; it needs a Cluster's client
}

// Listener has the callbacks of a name. They run on the goroutine that receives and must not block.
type Listener struct {
	// State is called with nil each time Redis confirms the subscription: messages that were published
	// before may have been lost. It is called with an error each time the connection fails, and each time
	// Redis refuses the subscription.
	State func(error)
	// Message is called for each message.
	Message func(*redis.Message)
}

// Bus keeps channels subscribed on one connection. It is safe for concurrent use.
type Bus struct {
	client  redis.UniversalClient
	options Options
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
	start   sync.Once
	changed chan struct{} // signals that unsent has names

	mu          sync.Mutex
	listeners   map[string][]*Listener // by name; the slices are replaced, never changed
	unsent      []string               // names whose listeners have changed, which Redis was not told
	unconfirmed map[string]bool        // names that Redis was asked for on this connection, without an answer yet
	lost        time.Time              // first connection error since Redis confirmed a subscription; zero without one
}

// New returns a bus, which connects at the first call of Subscribe. Close does not close the client.
func New(client redis.UniversalClient, options Options) *Bus {
	b := &Bus{
		client: client, options: options, changed: make(chan struct{}, 1),
		listeners: make(map[string][]*Listener), unconfirmed: make(map[string]bool),
	}
	b.ctx, b.stop = context.WithCancel(redislog.NewContext(context.Background(), nil)) // the bus logs a lost connection itself
	return b
}

// Subscribe adds a listener of a name, until unsubscribe is called; some messages may still come after
// that. It does no I/O: Listener.State tells when the subscription is in force.
func (b *Bus) Subscribe(name string, l Listener) (unsubscribe func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.listeners[name] = append(slices.Clip(b.listeners[name]), &l)
	b.tellRedis(name) // also if the name has other listeners, so that this one gets a confirmation
	b.start.Do(func() { b.running.Go(b.run) })
	return func() { b.remove(name, &l) }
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
	b.tellRedis(name)
}

// tellRedis makes the connection subscribe to a name if that has listeners, and unsubscribe otherwise. The
// caller holds mu.
func (b *Bus) tellRedis(name string) {
	b.unsent = append(b.unsent, name)
	select {
	case b.changed <- struct{}{}:
	default:
	}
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
	return b.lost
}

// Close closes the connection and waits for its goroutines.
func (b *Bus) Close() {
	b.stop()
	b.start.Do(func() {}) // so that Subscribe does not connect any more
	b.running.Wait()
}

// run connects, again after each failure, until Close.
func (b *Bus) run() {
	var retry backoff.Backoff
	for {
		began := time.Now()
		b.disconnected(b.connect())
		if time.Since(began) > backoff.Longest {
			retry.Failures = 0
		}
		if retry.Wait(b.ctx) != nil {
			return
		}
	}
}

// connect serves the subscriptions on one connection until it fails.
func (b *Bus) connect() error {
	pubsub := b.client.Subscribe(b.ctx) // connects with the first command
	defer pubsub.Close()
	b.mu.Lock()
	b.unsent = slices.Collect(maps.Keys(b.listeners))
	clear(b.unconfirmed)
	b.mu.Unlock()
	if err := b.send(b.ctx, pubsub); err != nil {
		return err
	}
	both, ctx := errgroup.WithContext(b.ctx)
	both.Go(func() error { return b.receive(pubsub) })
	both.Go(func() error {
		defer pubsub.Close() // ends receive
		return b.keepSending(ctx, pubsub)
	})
	return both.Wait()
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

// send tells Redis which subscriptions have begun and ended, and sends a PING.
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
	begun, ended := b.takeUnsent()
	if len(ended) > 0 { // without names, it would end all
		if err := unsubscribe(ctx, ended...); err != nil {
			return err
		}
	}
	if len(begun) > 0 {
		if err := subscribe(ctx, begun...); err != nil {
			return err
		}
	}
	return pubsub.Ping(ctx)
}

func (b *Bus) takeUnsent() (begun, ended []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range b.unsent {
		if len(b.listeners[name]) > 0 {
			begun = append(begun, name)
			b.unconfirmed[name] = true
		} else {
			ended = append(ended, name)
		}
	}
	b.unsent = nil
	return begun, ended
}

// silentAfter is the number of probe intervals without any message after which a connection counts as
// dead.
const silentAfter = 3

// errMoved means that the slot of a sharded channel has moved to another master.
var errMoved = errors.New("the channel has moved to another master")

// receive hands out messages and confirmations until the connection fails.
func (b *Bus) receive(pubsub *redis.PubSub) error {
	// go-redis reconnects with this context after an error, but it does not replace a silent
	// connection. The bus replaces both, so an ended context prevents a second connection.
	ended, end := context.WithCancel(b.ctx)
	end()
	inUse := false // Redis has confirmed a subscription on this connection
	for {
		message, err := pubsub.ReceiveTimeout(ended, silentAfter*b.options.ProbeEvery)
		if err != nil {
			if !inUse || rediserr.ReasonOf(err) != rediserr.ReasonDenied {
				return err
			}
			b.refused(err)
			continue
		}
		switch m := message.(type) {
		case *redis.Subscription:
			switch m.Kind {
			case "subscribe", "psubscribe", "ssubscribe":
				inUse = true
				b.confirmed(m.Channel)
			case "sunsubscribe": // by the server
				return errMoved
			}
		case *redis.Message:
			for _, l := range b.listenersOf(cmp.Or(m.Pattern, m.Channel)) {
				l.Message(m)
			}
		}
	}
}

func (b *Bus) listenersOf(name string) []*Listener {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.listeners[name]
}

// confirmed tells the listeners of a name that its subscription is in force.
func (b *Bus) confirmed(name string) {
	b.mu.Lock()
	delete(b.unconfirmed, name)
	if !b.lost.IsZero() {
		b.lost = time.Time{}
		b.options.Log.Info("pub/sub connection is back", "op", b.options.Op, "family", b.options.Family)
	}
	listeners := b.listeners[name]
	b.mu.Unlock()
	for _, l := range listeners {
		l.State(nil)
	}
}

// refused tells the listeners that wait for a confirmation why there is none. The others keep the
// connection, and lose no messages. The next probe asks again.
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

// disconnected records a connection error, and logs the first one of an outage.
func (b *Bus) disconnected(err error) {
	if b.ctx.Err() != nil {
		return
	}
	if cluster, ok := b.client.(*redis.ClusterClient); ok {
		cluster.ReloadState(b.ctx) // does not block
	}
	err = rediserr.Wrap(b.ctx, b.options.Op, b.options.Family, err)
	b.mu.Lock()
	if b.lost.IsZero() {
		b.lost = time.Now()
		b.options.Log.Warn("pub/sub connection lost", "op", b.options.Op, "family", b.options.Family, "error", err)
	}
	listeners := slices.Concat(slices.Collect(maps.Values(b.listeners))...)
	b.mu.Unlock()
	for _, l := range listeners {
		l.State(err)
	}
}
