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
	// before may have been lost. It is called with an error each time the connection fails, also if Redis
	// refuses a subscription.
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
	changed chan struct{} // signals that there are requests

	mu    sync.Mutex
	names map[string]Listener // that are subscribed
	news  []string            // names whose subscription has begun or ended, which Redis was not told
	lost  time.Time           // first connection error since Redis confirmed a subscription; zero without one
}

// New returns a bus, which connects at the first call of Subscribe. Close does not close the client.
func New(client redis.UniversalClient, options Options) *Bus {
	b := &Bus{client: client, options: options, changed: make(chan struct{}, 1), names: make(map[string]Listener)}
	b.ctx, b.stop = context.WithCancel(context.Background())
	return b
}

// Subscribe subscribes to a name. It does no I/O: Listener.State tells when the subscription is in force.
func (b *Bus) Subscribe(name string, l Listener) {
	b.change(name, func() { b.names[name] = l })
}

// Unsubscribe ends the subscription to a name. Some messages may still come.
func (b *Bus) Unsubscribe(name string) {
	b.change(name, func() { delete(b.names, name) })
}

func (b *Bus) change(name string, do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
	b.news = append(b.news, name)
	b.start.Do(func() { b.running.Go(b.run) })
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
	if len(b.names) == 0 {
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
	b.news = slices.Collect(maps.Keys(b.names))
	b.mu.Unlock()
	if err := b.send(b.ctx, pubsub); err != nil {
		return err
	}
	both, ctx := errgroup.WithContext(b.ctx)
	both.Go(func() error { return b.receive(pubsub) })
	both.Go(func() error {
		defer pubsub.Close() // ends receive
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
	})
	return both.Wait()
}

// send tells Redis which subscriptions have begun and ended, and sends a PING.
func (b *Bus) send(ctx context.Context, pubsub *redis.PubSub) error {
	b.mu.Lock()
	var begun, ended []string
	for _, name := range b.news {
		if _, subscribed := b.names[name]; subscribed {
			begun = append(begun, name)
		} else {
			ended = append(ended, name)
		}
	}
	b.news = nil
	b.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, b.options.Timeout)
	defer cancel()
	subscribe, unsubscribe := pubsub.Subscribe, pubsub.Unsubscribe
	if b.options.Patterns {
		subscribe, unsubscribe = pubsub.PSubscribe, pubsub.PUnsubscribe
	} else if b.options.Sharded {
		subscribe, unsubscribe = pubsub.SSubscribe, pubsub.SUnsubscribe
	}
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

// silentAfter is the number of probe intervals without any message after which a connection counts as
// dead.
const silentAfter = 3

// errMoved means that the slot of a sharded channel has moved to another master.
var errMoved = errors.New("the channel has moved to another master")

// receive hands out messages and confirmations until the connection fails.
func (b *Bus) receive(pubsub *redis.PubSub) error {
	// go-redis reconnects with this context after an error, but it does not replace a silent
	// connection. The bus replaces both, so an ended context prevents a second connection.
	ended, end := context.WithCancel(context.Background())
	end()
	for {
		message, err := pubsub.ReceiveTimeout(ended, silentAfter*b.options.ProbeEvery)
		if err != nil {
			return err
		}
		switch m := message.(type) {
		case *redis.Subscription:
			switch m.Kind {
			case "subscribe", "psubscribe", "ssubscribe":
				b.connected()
				if l, ok := b.listener(m.Channel); ok {
					l.State(nil)
				}
			case "sunsubscribe": // by the server
				return errMoved
			}
		case *redis.Message:
			if l, ok := b.listener(cmp.Or(m.Pattern, m.Channel)); ok {
				l.Message(m)
			}
		}
	}
}

func (b *Bus) listener(name string) (l Listener, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l, ok = b.names[name]
	return l, ok
}

func (b *Bus) connected() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.lost.IsZero() {
		b.lost = time.Time{}
		b.options.Log.Info("pub/sub connection is back", "op", b.options.Op, "family", b.options.Family)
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
	listeners := slices.Collect(maps.Values(b.names))
	b.mu.Unlock()
	for _, l := range listeners {
		l.State(err)
	}
}
