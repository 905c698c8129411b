package health

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// result is the result of a probe. A Cluster may be usable with an error: some masters are away.
type result struct {
	usable bool
	err    error
}

// probeTTL is the time to live of the probe's key.
const probeTTL = 10 * time.Second

// prober makes probes. Only one goroutine uses it.
type prober struct {
	monitored redis.UniversalClient
	own       bool                  // probes have a client of their own, unless the monitored one is of an unknown type
	client    redis.UniversalClient // nil until the next probe makes it
	key       string
	failed    bool // the last probe found a fault
	wrote     bool // a write has succeeded
}

func newProber(client redis.UniversalClient, o Options) *prober {
	return &prober{monitored: client, own: !o.Host, key: o.Space.Health(0)}
}

// probe makes one probe. ctx has a deadline. A client that found an outage is closed: its connection
// may be half-open, and a Cluster's nodes may come back with other addresses.
func (p *prober) probe(ctx context.Context) result {
	if p.client == nil && p.own {
		p.client = redisdial.Separate(p.monitored, setProbeOptions)
	}
	client := p.client
	if client == nil {
		client = p.monitored
		ctx = context.WithValue(ctx, probeKey{}, true)
		if one, ok := client.(*redis.Client); ok {
			client = one.WithTimeout(probeTimeout)
		}
	}
	var r result
	if cluster, ok := client.(*redis.ClusterClient); ok {
		r = p.probeCluster(ctx, cluster)
	} else {
		err := p.write(ctx, client)
		r = result{usable: err == nil, err: err}
	}
	if !r.usable && rediserr.ReasonOf(r.err) != rediserr.ReasonDenied {
		_ = p.close() // it has failed already
	}
	return r
}

// probeCluster writes the key and sends PING to every master. The Cluster is usable while a master
// answers, unless it refuses the write.
func (p *prober) probeCluster(ctx context.Context, client *redis.ClusterClient) result {
	half, cancel := context.WithTimeout(ctx, probeTimeout/2)
	defer cancel()
	err := p.write(half, client)
	var answering atomic.Bool
	lost := client.ForEachMaster(ctx, func(ctx context.Context, master *redis.Client) error {
		err := master.Ping(ctx).Err()
		if err == nil {
			answering.Store(true)
		}
		return err
	})
	r := result{usable: err == nil, err: err}
	if err == nil {
		r.err = lost
	} else if answering.Load() && rediserr.ReasonOf(err).AboutConnection() {
		r.usable = true // the key's master is away
	}
	if monitored, ok := p.monitored.(*redis.ClusterClient); ok && (r.err != nil || p.failed) {
		// They do not notice a fail-over by themselves while commands wait for the end of the outage. A new
		// client could ask the silent master for the slots, and take that for an outage.
		monitored.ReloadState(ctx)
		client.ReloadState(ctx)
	}
	p.failed = r.err != nil
	return r
}

// write writes the key, or sends PING if the user may never write it: that says nothing about other keys.
// A reply that concerns only this command, or says that the slot has moved, shows that Redis works.
func (p *prober) write(ctx context.Context, client redis.UniversalClient) error {
	err := client.Set(ctx, p.key, "", probeTTL).Err()
	if err == nil {
		p.wrote = true
	}
	if !p.wrote && rediserr.ReasonOf(err) == rediserr.ReasonDenied {
		err = client.Ping(ctx).Err()
	}
	onlyThisCommand := rediserr.IsReply(err) && rediserr.Classify(context.Background(), err) == rediserr.Permanent
	slotMoved := rediserr.ReasonOf(err) == rediserr.ReasonFailover
	if onlyThisCommand || slotMoved {
		return nil
	}
	return err
}

func (p *prober) close() error {
	client := p.client
	p.client = nil
	if client == nil {
		return nil
	}
	return client.Close()
}

// probeKey is the context key that marks the probes that go through the monitored client.
type probeKey struct{}

// IsProbe reports whether a command is a probe. A failed probe must not be passed to Observe as
// well: it would count as two failures, and so lead to Down.
func IsProbe(ctx context.Context) bool { return ctx.Value(probeKey{}) != nil }

const (
	probePool = 2               // connections; one is used at a time
	probeIdle = 3 * time.Second // after which a connection is closed: a network may drop it between two probes
)

// setProbeOptions sets short time-outs and a small pool.
func setProbeOptions(o *redis.Options) {
	o.DialTimeout, o.ReadTimeout, o.WriteTimeout, o.PoolTimeout = probeTimeout, probeTimeout, probeTimeout, probeTimeout
	o.PoolSize, o.ConnMaxIdleTime = probePool, probeIdle
}
