package health

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// result is the result of a probe. A Cluster may be usable with an error: some masters are unavailable.
type result struct {
	usable bool
	err    error
	reused bool // it may have used the connection of an earlier probe
}

const (
	// probeTimeout limits one probe, including its dial.
	probeTimeout = time.Second
	// probeTTL is the TTL of the probe's key.
	probeTTL = 10 * time.Second
	// probePool is the size of the pool for probes, which use one connection at a time.
	probePool = 2
	// probeIdle is the time after which an unused connection is closed: a network may drop it between two probes.
	probeIdle = 3 * time.Second
)

// prober runs probes. Only the goroutine of the Monitor uses it.
type prober struct {
	monitored  redis.UniversalClient
	external   bool                  // see Options.Host
	own        redis.UniversalClient // only for probes; nil until the next probe creates it
	key        writtenKey
	lastFailed bool          // the last probe of a Cluster failed
	status     func() Status // of the Monitor
}

func newProber(client redis.UniversalClient, o Options) *prober {
	return &prober{monitored: client, external: o.Host, key: writtenKey{name: o.Space.Health(0)}}
}

// probe runs one probe. ctx has a deadline.
func (p *prober) probe(ctx context.Context) result {
	reused := p.own != nil
	ctx, client := p.chooseClient(ctx)
	var r result
	if cluster, ok := client.(*redis.ClusterClient); ok {
		r = p.probeCluster(ctx, cluster)
		p.reloadSlotsAfterFailure(ctx, cluster, r)
	} else {
		err := p.key.write(ctx, client)
		r = result{usable: err == nil, err: err}
	}
	r.reused = reused

	if !r.usable && rediserr.ReasonOf(r.err) != rediserr.ReasonDenied {
		// The next probe gets a new client: this one's connection may be half-open, and a Cluster's
		// nodes may come back with other addresses.
		_ = p.close()
	}
	return r
}

// chooseClient returns the prober's own client. If the monitored one cannot be copied, because the application
// created it or its type is unknown, it returns that one, and marks ctx for IsProbe.
func (p *prober) chooseClient(ctx context.Context) (context.Context, redis.UniversalClient) {
	if p.own == nil && !p.external {
		p.own = redisdial.Separate(p.monitored, setProbeOptions)
	}
	if p.own != nil {
		return ctx, p.own
	}

	ctx = context.WithValue(ctx, probeKey{}, true)
	if single, ok := p.monitored.(*redis.Client); ok {
		return ctx, single.WithTimeout(probeTimeout)
	}
	return ctx, p.monitored
}

// probeCluster writes the key and sends PING to every master. The Cluster is usable while a master responds, unless
// it rejects the write.
func (p *prober) probeCluster(ctx context.Context, client *redis.ClusterClient) result {
	writeCtx, cancel := context.WithTimeout(ctx, probeTimeout/2) // leaves time for the PINGs
	defer cancel()
	writeErr := p.key.write(writeCtx, client)

	hasFailure := p.status().Reason != rediserr.ReasonNone
	var someMasterResponds atomic.Bool
	// ForEachMaster reloads the slots first, perhaps from a silent master. It uses the known ones if that takes too long.
	reloadCtx, cancel := context.WithTimeout(ctx, probeTimeout/4)
	defer cancel()
	pingErr := client.ForEachMaster(reloadCtx, func(_ context.Context, master *redis.Client) error {
		if err := master.Ping(ctx).Err(); err != nil {
			return err
		}
		someMasterResponds.Store(true)
		if hasFailure && writeErr == nil {
			return p.checkServesSlots(ctx, master)
		}
		return nil
	})

	if writeErr == nil {
		return result{usable: true, err: rediserr.AsOutage(pingErr)}
	}
	onlyKeysMasterIsDown := someMasterResponds.Load() && rediserr.ReasonOf(writeErr).AboutConnection()
	return result{usable: onlyKeysMasterIsDown, err: writeErr}
}

// checkServesSlots fails while a master rejects all keys, as it does for 2 s after a restart, although it answers PING.
// Otherwise most masters reply with MOVED, which Redis counts as an error. So a healthy Cluster is not checked.
func (p *prober) checkServesSlots(ctx context.Context, master *redis.Client) error {
	if err := p.key.write(ctx, master); rediserr.ReasonOf(err) == rediserr.ReasonClusterDown {
		return err
	}
	return nil
}

// reloadSlotsAfterFailure makes both Cluster clients look for new masters if this probe or the previous one failed.
// They would not notice a failover on their own while commands wait for the outage to end. A new client would not
// help: it could query the silent master for the slots, and mistake that for an outage.
func (p *prober) reloadSlotsAfterFailure(ctx context.Context, client *redis.ClusterClient, r result) {
	failed := r.err != nil
	monitored, ok := p.monitored.(*redis.ClusterClient)
	if ok && (failed || p.lastFailed) {
		monitored.ReloadState(ctx)
		client.ReloadState(ctx)
	}
	p.lastFailed = failed
}

// close closes the prober's own client, if it has one.
func (p *prober) close() error {
	if p.own == nil {
		return nil
	}
	err := p.own.Close()
	p.own = nil
	return err
}

// writtenKey is the key that probes write. It is safe for concurrent use.
type writtenKey struct {
	name        string
	everWritten atomic.Bool
}

// write writes the key, and returns an error only if that concerns Redis as a whole.
func (k *writtenKey) write(ctx context.Context, client redis.UniversalClient) error {
	err := client.Set(ctx, k.name, "", probeTTL).Err()
	if err == nil {
		k.everWritten.Store(true)
		return nil
	}
	if !k.everWritten.Load() && rediserr.ReasonOf(err) == rediserr.ReasonDenied {
		// The user's ACL rule may leave out this key, which says nothing about the others.
		err = client.Ping(ctx).Err()
	}

	err = rediserr.AsOutage(err)
	onlyThisCommand := rediserr.IsReply(err) && rediserr.Classify(context.Background(), err) == rediserr.Permanent
	slotMoved := rediserr.ReasonOf(err) == rediserr.ReasonFailover
	if onlyThisCommand || slotMoved {
		return nil
	}
	return err
}

// probeKey is the context key that marks the probes that go through the monitored client.
type probeKey struct{}

// IsProbe reports whether a command is a probe. A failed probe must not be passed to Observe as
// well: it would count as two failures, and so lead to Down.
func IsProbe(ctx context.Context) bool { return ctx.Value(probeKey{}) != nil }

// setProbeOptions sets short timeouts and a small pool.
func setProbeOptions(o *redis.Options) {
	o.DialTimeout = probeTimeout
	o.ReadTimeout = probeTimeout
	o.WriteTimeout = probeTimeout
	o.PoolTimeout = probeTimeout
	o.PoolSize = probePool
	o.ConnMaxIdleTime = probeIdle
}
