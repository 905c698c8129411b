//go:build unix

package redistest

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

const (
	masterCount = 3
	slotCount   = 16384
)

// Cluster is a Redis Cluster of three masters with a replica each.
//
// Replication is asynchronous: a failover loses the writes that the new master has not received. Call Settle first
// to prevent that.
type Cluster struct {
	settings settings
	nodes    []*Server
}

// StartCluster runs a cluster until the test ends. The options apply to all nodes.
func StartCluster(tb testing.TB, opts ...Option) *Cluster {
	tb.Helper()
	c, err := RunCluster(tb.Context(), scratch(tb), opts...)
	if err != nil {
		tb.Fatal(err)
	}
	stopAtEnd(tb, c.nodes...)
	return c
}

// RunCluster runs a cluster outside a test. The servers keep their files below dir. They run until Close, or until
// this process exits.
func RunCluster(ctx context.Context, dir string, opts ...Option) (*Cluster, error) {
	shared, err := configure(dir, opts)
	if err != nil {
		return nil, err
	}
	c := &Cluster{settings: shared}
	node := shared.
		with(replicationDirectives(shared)...).
		with("cluster-enabled yes", "cluster-node-timeout 1000", "cluster-allow-replica-migration no")
	c.nodes, err = runGroup(ctx, dir, slices.Repeat([]settings{node}, 2*masterCount))
	if err != nil {
		return nil, err
	}
	if err := c.form(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// form joins the nodes into a cluster: the first three become masters, and each of the others a replica of one of
// them.
func (c *Cluster) form(ctx context.Context) error {
	masters, replicas := c.nodes[:masterCount], c.nodes[masterCount:]

	// A node accepts an epoch and slots only before it knows others.
	for i, node := range c.nodes {
		if err := node.do(ctx, "cluster", "set-config-epoch", i+1); err != nil {
			return err
		}
	}
	for i, master := range masters {
		if err := master.do(ctx, "cluster", "addslotsrange", firstSlotOf(i), firstSlotOf(i+1)-1); err != nil {
			return err
		}
	}

	for _, node := range c.nodes[1:] {
		if err := node.do(ctx, "cluster", "meet", "127.0.0.1", c.nodes[0].Port()); err != nil {
			return err
		}
	}
	for i, replica := range replicas {
		masterID, err := masters[i].clusterID(ctx)
		if err != nil {
			return err
		}
		// The command fails until the node knows the master.
		err = until(ctx, "a replica", func() error { return replica.do(ctx, "cluster", "replicate", masterID) })
		if err != nil {
			return err
		}
	}
	return c.awaitWhole(ctx)
}

// firstSlotOf returns the first hash slot that is initially assigned to the master with the given index.
func firstSlotOf(master int) int { return master * slotCount / masterCount }

// awaitWhole waits until every node sees six connected nodes, and each master has its replica in
// sync.
func (c *Cluster) awaitWhole(ctx context.Context) error {
	err := until(ctx, "a whole cluster", func() error {
		return each(c.nodes, func(_ int, client *redis.Client) error { return c.checkNodesView(ctx, client) })
	})
	if err != nil {
		return err
	}
	return c.Settle(ctx)
}

// checkNodesView returns an error unless the node reports a healthy cluster, with all nodes connected and three masters.
func (c *Cluster) checkNodesView(ctx context.Context, node *redis.Client) error {
	if err := checkClusterState(ctx, node); err != nil {
		return err
	}
	nodes, err := node.ClusterNodes(ctx).Result()
	if err != nil {
		return err
	}
	unsettled := strings.Contains(nodes, "fail") || strings.Contains(nodes, "handshake")
	connected := strings.Count(nodes, " connected")
	masters := strings.Count(nodes, "master -")
	if unsettled || connected != len(c.nodes) || masters != masterCount {
		return errors.New("it does not see a whole cluster:\n" + nodes)
	}
	return nil
}

// checkClusterState returns an error unless the node knows a master for each slot.
func checkClusterState(ctx context.Context, node *redis.Client) error {
	info, err := node.ClusterInfo(ctx).Result()
	if err != nil {
		return err
	}
	if !strings.Contains(info, "cluster_state:ok") {
		return errors.New("its cluster is not complete")
	}
	return nil
}

// Nodes returns all six servers. After a failover, their order has no meaning.
func (c *Cluster) Nodes() []*Server { return c.nodes }

// Certificates returns the certificates of WithTLS and WithMutualTLS, or nil.
func (c *Cluster) Certificates() *Certificates { return c.settings.certificates }

// Close stops all servers.
func (c *Cluster) Close() { closeAll(c.nodes) }

// URL returns a redis+cluster:// or rediss+cluster:// URL for the default user, with its
// password.
func (c *Cluster) URL() string { return c.URLFor("", c.settings.password) }

// URLFor returns the cluster's URL with the credentials of another user.
func (c *Cluster) URLFor(user, password string) string {
	return c.settings.url(user, password, url.URL{Scheme: "+cluster", Host: addresses(c.nodes)})
}

// Slot returns the slot of a key.
func (c *Cluster) Slot(ctx context.Context, key string) (slot int, err error) {
	err = c.nodes[0].control(func(client *redis.Client) error {
		n, err := client.ClusterKeySlot(ctx, key).Result()
		slot = int(n)
		return err
	})
	return slot, err
}

// Owner returns the slot's master and one of its replicas, according to the first node that responds. replica is nil if
// the master has none.
func (c *Cluster) Owner(ctx context.Context, slot int) (master, replica *Server, err error) {
	for _, node := range c.nodes {
		if node.killed() {
			continue // saves the time for dialing it
		}
		var ranges []redis.ClusterSlot
		err = node.control(func(client *redis.Client) (err error) {
			ranges, err = client.ClusterSlots(ctx).Result() //nolint:staticcheck // SHARDS has no order of master and replica
			return err
		})
		master, replica = c.ownerIn(ranges, slot)
		if master != nil {
			return master, replica, nil
		}
	}
	return nil, nil, fmt.Errorf("redistest: no node knows the owner of slot %d: %w", slot, err)
}

func (c *Cluster) ownerIn(ranges []redis.ClusterSlot, slot int) (master, replica *Server) {
	for _, r := range ranges {
		if slot < r.Start || slot > r.End {
			continue
		}
		master = c.at(r.Nodes[0].Addr)
		if len(r.Nodes) > 1 {
			replica = c.at(r.Nodes[1].Addr)
		}
	}
	return master, replica
}

func (c *Cluster) at(addr string) *Server {
	for _, node := range c.nodes {
		if node.Addr() == addr {
			return node
		}
	}
	return nil
}

// Settle waits until each replica has the writes that its master had at the time of the call.
func (c *Cluster) Settle(ctx context.Context) error {
	const replicasEach = 1
	for i := range masterCount {
		master, _, err := c.Owner(ctx, firstSlotOf(i))
		if err != nil {
			return err
		}
		if err := master.awaitReplicas(ctx, replicasEach); err != nil {
			return err
		}
	}
	return nil
}

// pair is like Owner, but returns an error if the master has no replica.
func (c *Cluster) pair(ctx context.Context, slot int) (master, replica *Server, err error) {
	master, replica, err = c.Owner(ctx, slot)
	if err == nil && replica == nil {
		err = fmt.Errorf("redistest: %s has no replica that could take its place", master.Addr())
	}
	return master, replica, err
}

// Failover promotes the replica of the slot's master while both run, as an operator would. It
// returns the new master when the cluster is complete again.
func (c *Cluster) Failover(ctx context.Context, slot int) (*Server, error) {
	_, replica, err := c.pair(ctx, slot)
	if err != nil {
		return nil, err
	}
	if err := replica.do(ctx, "cluster", "failover"); err != nil {
		return nil, err
	}
	if err := c.awaitMaster(ctx, slot, replica); err != nil {
		return nil, err
	}
	return replica, c.awaitWhole(ctx)
}

// KillMaster kills the slot's master with SIGKILL. It returns that server and the promoted
// replica.
func (c *Cluster) KillMaster(ctx context.Context, slot int) (killed, promoted *Server, err error) {
	killed, promoted, err = c.pair(ctx, slot)
	if err != nil {
		return nil, nil, err
	}
	killed.Kill()
	return killed, promoted, c.awaitMaster(ctx, slot, promoted)
}

// awaitMaster waits until a replica is the slot's master, and sees a complete cluster.
func (c *Cluster) awaitMaster(ctx context.Context, slot int, replica *Server) error {
	return until(ctx, "the promotion of "+replica.Addr(), func() error {
		master, _, err := c.Owner(ctx, slot)
		if err != nil {
			return err
		}
		if master != replica {
			return errors.New("there is another master")
		}
		return replica.control(func(client *redis.Client) error { return checkClusterState(ctx, client) })
	})
}
