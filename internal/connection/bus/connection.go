package bus

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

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

	added, ended := b.takeUnsent()
	if len(ended) > 0 { // without names, it would unsubscribe from everything
		if err := unsubscribe(ctx, ended...); err != nil {
			return err
		}
	}
	if len(added) > 0 {
		if err := subscribe(ctx, added...); err != nil {
			return err
		}
	}
	return pubsub.Ping(ctx)
}

// receive dispatches messages and confirmations until the connection fails.
func (b *Bus) receive(pubsub *redis.PubSub) error {
	// After an error go-redis would reconnect with this context, but it would keep a silent connection. The bus
	// replaces the connection in both cases, so it passes a canceled context.
	noReconnect, cancel := context.WithCancel(b.ctx)
	cancel()

	hasSubscriptions := false // Redis has confirmed one on this connection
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
			case "sunsubscribe": // by the server
				return errMoved
			}
		}
	}
}
