package health

import (
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	// probePool is the size of the pool for probes, which use one connection at a time.
	probePool = 2
	// maxAgeWhileRejected is the age at which the probes' client is replaced although Redis responds to it with errors. A
	// worker has two monitors, so it then opens two connections to a server in 3 s.
	maxAgeWhileRejected = 3 * time.Second
	// clusterPatience is how long the probes keep their client on a Cluster that is slow or reports itself as down. A new client
	// connects to most nodes. If a fleet did that after each probe, the nodes would get too busy to answer each other, and the
	// Cluster would stay down. The time is limited because an address may lead to another server by now.
	clusterPatience = 10 * time.Second
)

// clients chooses the client for each probe. Only the goroutine of the Monitor uses it.
//
// Probes have a client of their own, which is replaced after many failures. The next probe then has to connect within its
// timeout of one second. The short timeout detects a recovery quickly, but a slower handshake would look like an outage
// forever. So while probes time out, a spare client connects in the background. If the spare is connected and a probe
// still times out, the following probes use the spare.
type clients struct {
	monitored redis.UniversalClient
	external  bool // the application created the monitored client; see Options.Host
	key       *writtenKey
	traffic   *connector // opens connections for the monitored client in the background

	own           redis.UniversalClient // the client that only probes use; nil until the next probe creates it
	ownSince      time.Time             // when choose last created a client
	ownIsNew      bool                  // all probes of own have timed out, so its connections are newer than the failure
	ownFailsSince time.Time             // when its series of failed probes began; zero if there is none
	spare         *connector            // connects the spare client; nil unless probes time out
	spareResult   *result               // the spare's last result when the current probe started; may be nil
}

func newClients(monitored redis.UniversalClient, o Options) clients {
	key := &writtenKey{space: o.Space}
	return clients{monitored: monitored, external: o.Host, key: key, traffic: newConnector(monitored, key)}
}

// choose returns the probes' own client. If the monitored client cannot be copied, because the application created it or
// its type is unknown, choose returns the monitored client, and marks ctx for IsProbe.
func (c *clients) choose(ctx context.Context) (context.Context, redis.UniversalClient) {
	if c.spare != nil {
		c.spareResult = c.spare.last.Load()
	}
	if c.own == nil && !c.external {
		c.own = redisdial.Separate(c.monitored, setProbeOptions)
		c.ownSince, c.ownIsNew = time.Now(), true
	}
	if c.own != nil {
		return ctx, c.own
	}

	ctx = context.WithValue(ctx, probeKey{}, true)
	if single, ok := c.monitored.(*redis.Client); ok {
		return ctx, single.WithTimeout(probeTimeout)
	}
	return ctx, c.monitored
}

// prepareNext prepares the clients for the next probe, after a probe with the result r. lastFailure is the reason in
// the Monitor's status, which does not include r yet.
func (c *clients) prepareNext(r result, lastFailure rediserr.Reason) {
	hadTimeout := lastFailure == rediserr.ReasonTimeout
	// Probes use the monitored client. After a timeout, connect that client in the background, unless doing so would
	// occupy its only connection and block the probes.
	if c.own == nil {
		if hadTimeout && !hasOneConnection(c.monitored) {
			c.traffic.start()
		}
		return
	}
	// Redis is usable again after a timeout. Connect the monitored client in the background, because the deadlines of
	// its lock requests may also be too short for a slow handshake.
	if hadTimeout && r.usable {
		c.traffic.start()
	}

	reason := rediserr.ReasonOf(r.err)
	c.ownIsNew = c.ownIsNew && !r.usable && reason == rediserr.ReasonTimeout
	if r.usable {
		c.ownFailsSince = time.Time{}
	} else if c.ownFailsSince.IsZero() {
		c.ownFailsSince = time.Now()
	}
	// A server that is no Cluster node any more causes a permanent error, which does not count as an outage.
	isWrongServer := rediserr.IsReply(r.err) && rediserr.Classify(context.Background(), r.err) == rediserr.Permanent
	if (!r.usable || isWrongServer) && c.needsNewClient(reason) {
		c.closeOwn()
	}
	switch {
	case reason == rediserr.ReasonTimeout && c.spareResult.isBetterThan(r):
		c.closeOwn()
		c.own = c.takeSpare()
	case reason == rediserr.ReasonTimeout:
		c.connectSpare(r)
	case !reason.AboutConnection():
		c.closeSpare()
	}
}

// needsNewClient reports whether the probes' client has to be replaced after a probe has failed for this reason. A new
// client for each probe would cost Redis ten TLS handshakes a second while it tries to recover.
func (c *clients) needsNewClient(reason rediserr.Reason) bool {
	cluster, isCluster := c.own.(*redis.ClusterClient)
	isOld := time.Since(c.ownSince) >= maxAgeWhileRejected
	switch {
	case isCluster && c.ownIsNew:
		return c.hasMoved(cluster) || time.Since(c.ownFailsSince) >= clusterPatience
	case isCluster && reason == rediserr.ReasonClusterDown:
		// The masters may seem to move after each probe, if nodes disagree or slots have no owner.
		return (c.hasMoved(cluster) && isOld) || time.Since(c.ownFailsSince) >= clusterPatience
	case reason.AboutConnection(), reason == rediserr.ReasonTLS:
		return true // the connection may be half-open, and a Cluster's nodes may have other addresses now
	case reason == rediserr.ReasonReadOnly, reason == rediserr.ReasonMasterDown:
		return true // the server is a replica, and only a new connection finds the master behind a DNS name or a proxy
	case isCluster && (reason == rediserr.ReasonDenied || reason == rediserr.ReasonRefused):
		// The address may no longer belong to the Cluster, and the client may know no other.
	case reason == rediserr.ReasonDenied:
		return false
	case isCluster:
		return false // the node is still a member, so the client's slot map will show a new master
	}
	return isOld // the server may have been replaced without knowing it
}

// hasMoved reports whether a new client would start from other masters than own did.
func (c *clients) hasMoved(own *redis.ClusterClient) bool {
	monitored, _ := c.monitored.(*redis.ClusterClient)
	return !slices.Equal(own.Options().Addrs, redisdial.SeedsOf(monitored))
}

// connectSpare starts to connect the spare client in the background. It does not if the spare's last try reached more
// servers than the failed probe, because the spare's connections then have to stay free for the probes.
func (c *clients) connectSpare(failed result) {
	if c.spare != nil && c.spare.hasReachedNoServer() {
		c.closeSpare() // it may know only nodes that have left the Cluster
	}
	if c.spare == nil {
		c.spare = newConnector(redisdial.Separate(c.monitored, setSpareOptions), c.key)
	}
	if !c.spare.last.Load().isBetterThan(failed) {
		c.spare.start()
	}
}

// takeSpare removes the spare client, and returns it.
func (c *clients) takeSpare() redis.UniversalClient {
	spare := c.spare
	c.spare, c.spareResult = nil, nil
	spare.cancel()
	return spare.client
}

// close closes all clients except the monitored one.
func (c *clients) close() {
	c.traffic.cancel()
	c.closeSpare()
	c.closeOwn()
}

func (c *clients) closeSpare() {
	if c.spare != nil {
		_ = c.takeSpare().Close()
	}
}

func (c *clients) closeOwn() {
	if c.own != nil {
		_ = c.own.Close()
		c.own, c.ownIsNew, c.ownFailsSince = nil, false, time.Time{}
	}
}

// hasOneConnection reports whether a client can have only one connection to each server.
func hasOneConnection(client redis.UniversalClient) bool {
	switch client := client.(type) {
	case *redis.Client:
		return client.Options().PoolSize == 1 || client.Options().MaxActiveConns == 1
	case *redis.ClusterClient:
		return client.Options().PoolSize == 1 || client.Options().MaxActiveConns == 1
	}
	return false
}

// setProbeOptions sets short timeouts and a small pool.
func setProbeOptions(o *redis.Options) {
	o.DialTimeout = probeTimeout
	o.ReadTimeout = probeTimeout
	o.WriteTimeout = probeTimeout
	o.PoolTimeout = probeTimeout
	o.PoolSize = probePool
	// There are no probes while traffic succeeds, and a new connection may be impossible afterwards, as when DNS is down.
	// If the network has dropped the idle connection, one probe fails, which is not an outage.
	o.ConnMaxIdleTime = -1 // no limit
}

// setSpareOptions configures the spare client, which keeps the timeouts of the monitored client. A probe on the spare
// is still limited to a second by its context. Idle connections stay open, because the probes would report an outage
// during each new handshake.
func setSpareOptions(o *redis.Options) {
	o.PoolSize = probePool
	o.ConnMaxIdleTime = -1 // no limit
}
