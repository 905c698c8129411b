package health

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/slotmap"
)

// maxConnectTime bounds one try of a connector whose client has very long timeouts. An application's client obeys this
// bound only if it has ContextTimeoutEnabled.
const maxConnectTime = time.Minute

// connector opens the connections of a client in the background, and leaves them in the client's pool. go-redis drops a
// new connection if the deadline of its first command passes during the handshake. So where a handshake takes longer
// than a probe may, probes would never get a connection. A connector takes as long as the client's own timeouts allow.
type connector struct {
	client redis.UniversalClient
	key    *writtenKey
	isBusy atomic.Bool
	last   atomic.Pointer[result] // the result of the last finished try; nil before that

	ctx    context.Context
	cancel context.CancelFunc // stops a running connect from retrying
}

func newConnector(client redis.UniversalClient, key *writtenKey) *connector {
	c := &connector{client: client, key: key}
	c.ctx, c.cancel = context.WithCancel(context.WithValue(context.Background(), probeKey{}, true))
	return c
}

// start calls connect in a new goroutine, unless an earlier call is still running.
func (c *connector) start() {
	if c.isBusy.Swap(true) {
		return
	}
	go func() {
		defer c.isBusy.Store(false)
		ctx, cancel := context.WithTimeout(c.ctx, maxConnectTime)
		defer cancel()
		c.last.Store(new(c.connect(ctx)))
	}()
}

// hasReachedNoServer reports whether a try has finished, and no master has responded to the last one.
func (c *connector) hasReachedNoServer() bool {
	last := c.last.Load()
	return last != nil && !last.usable
}

// connect writes the probes' key to each master. PING would not do: Redis may answer it while all writes hang.
// The result is usable if a master has responded, and has no error if all have.
func (c *connector) connect(ctx context.Context) result {
	cluster, isCluster := c.client.(*redis.ClusterClient)
	if !isCluster {
		err := unlessReply(c.key.write(ctx, c.client))
		return result{usable: err == nil, err: err}
	}
	// Replicas need connections too, because go-redis queries a random node for the slots.
	_ = cluster.ForEachShard(ctx, func(ctx context.Context, node *redis.Client) error { return node.Ping(ctx).Err() })
	// A Cluster client loads the large reply of COMMAND before its first command. Trigger that now, so that a probe
	// does not have to wait for it.
	_ = c.key.write(ctx, cluster)

	var someMasterResponds atomic.Bool
	err := slotmap.ForEachMaster(ctx, cluster, func(ctx context.Context, master *redis.Client) error {
		err := unlessReply(c.key.writeTo(ctx, cluster, master))
		if err == nil {
			someMasterResponds.Store(true)
		}
		return err
	})
	return result{usable: someMasterResponds.Load(), err: err}
}

// unlessReply returns nil if err is an error reply from Redis, because any reply proves that the connection works.
// Otherwise it returns err.
func unlessReply(err error) error {
	if rediserr.IsReply(err) {
		return nil
	}
	return err
}
