package redisstate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/redisurl"
)

// ErrUnsuitable means that Redis responds but cannot be used as it is: it is too old, a read-only replica, or a
// different kind of deployment than the URL specifies. An operator has to act.
var ErrUnsuitable = errors.New("this Redis cannot be used")

// Report is the result of [Conn.Inspect]. Fields are empty if the server does not report them.
type Report struct {
	// Deployment is standalone, unix, sentinel, cluster or embedded.
	Deployment string
	// Nodes are the servers that accept writes: one, or the masters of a Cluster.
	Nodes []NodeReport
	// Findings are risks and gaps that an operator should know, worst first for each node.
	Findings []Finding
}

// NodeReport describes one server.
type NodeReport struct {
	// Address is the server's host:port on a Cluster, and otherwise Conn.Endpoint.
	Address string
	// Version is the version of Redis, like 7.0.15. Other products report the version that they are compatible
	// with.
	Version string
	// Mode is standalone, cluster or sentinel; Role is master or slave.
	Mode, Role string
	// UsedMemory is the memory that Redis uses, in bytes, and MaxMemory its limit; 0 means
	// none. MaxMemoryPolicy is what Redis does at the limit, like noeviction.
	UsedMemory, MaxMemory int64
	MaxMemoryPolicy       string
	// AppendOnly is yes if there is an append-only file, and otherwise no.
	AppendOnly string
	// RunID identifies the server process; it changes with a restart.
	RunID string
	// ClusterState is ok or fail, and empty outside a Cluster.
	ClusterState string
}

// Topic is the subject of a [Finding].
type Topic string

// Topics of findings.
const (
	TopicEviction    Topic = "eviction"     // Redis may evict keys before they expire
	TopicPersistence Topic = "persistence"  // a restart of Redis loses data
	TopicSlots       Topic = "slots"        // a Cluster does not serve all slots
	TopicReplicaRead Topic = "replica_read" // the application's client reads from replicas
	TopicCommands    Topic = "commands"     // Redis lacks commands that this module needs
	TopicUnknown     Topic = "unknown"      // Redis did not report something; this is not a risk
)

// Finding is one fact about a server that an operator should know.
type Finding struct {
	Topic Topic
	// Node is the address of the server.
	Node string
	// Text describes what was found, why it matters, and the remedy. It contains no secrets.
	Text string
}

// Warning reports whether the finding is a risk and not only information.
func (f Finding) Warning() bool { return f.Topic != TopicUnknown }

// Inspect examines Redis when a process starts. It queries each server that accepts writes (the only one, the
// current master behind sentinels, or every master of a Cluster) for its version, role, memory policy, persistence
// and cluster state. It returns when ctx is done, and after at most 5 seconds.
//
// Inspect logs the findings with Options.Logger. It is not an error if Redis denies INFO, as some managed services
// do.
//
// Errors: the errors of Check, and ErrUnsuitable, whose text names the remedy. Redis 7.0 or newer is required.
func (c *Conn) Inspect(ctx context.Context) (Report, error) {
	report := Report{Deployment: string(c.kind)}
	bounded, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if err := c.Check(bounded); err != nil {
		return report, c.explainWrongDeployment(err)
	}
	if c.kind == redisurl.Embedded {
		return report, nil
	}

	if readsReplicas(c.client) {
		report.add(TopicReplicaRead, c.endpoint, "the client reads from replicas, which lag behind their masters: "+
			"a config that was just saved may not be found; pass a client without ReadOnly, RouteByLatency and RouteRandomly")
	}
	err := c.check(bounded, opInspect+c.endpoint, func(ctx context.Context) error { return c.inspectMasters(ctx, &report) })
	if err != nil {
		return report, err
	}
	c.logFindings(ctx, report.Findings)
	return report, nil
}

func (c *Conn) logFindings(ctx context.Context, findings []Finding) {
	for _, f := range findings {
		level := slog.LevelInfo
		if f.Warning() {
			level = slog.LevelWarn
		}
		c.log.Log(ctx, level, "inspection of Redis", "op", "inspect", "topic", string(f.Topic), "redis", f.Node, "reason", f.Text)
	}
}

// inspectMasters adds what is known of each master to the report.
func (c *Conn) inspectMasters(ctx context.Context, report *Report) error {
	var mu sync.Mutex // eachMaster calls the function concurrently
	return eachMaster(ctx, c.client, func(ctx context.Context, master redis.UniversalClient) error {
		facts, err := c.queryNode(ctx, master)
		if err != nil {
			return err
		}
		node := facts.report(c.addressOf(master))

		mu.Lock()
		defer mu.Unlock()
		report.Nodes = append(report.Nodes, node)
		if err := c.checkUsable(node); err != nil {
			return err
		}
		report.addFindings(node, facts)
		return nil
	})
}

// opInspect is the prefix of Inspect's errors. An address follows it.
const opInspect = "redisstate: inspection of Redis at "

// explainWrongDeployment adds the likely reason to err if the server does not know the commands of
// Cluster or Sentinel.
func (c *Conn) explainWrongDeployment(err error) error {
	rejected := rediserr.IsReply(err) && rediserr.Classify(context.Background(), err) == rediserr.Permanent
	if !rejected && !rediserr.IsUnknownCommand(err) {
		return err
	}
	switch c.kind {
	case redisurl.Cluster:
		return fmt.Errorf("%w; %w: it is not a Redis Cluster: use redis:// for a single server", err, ErrUnsuitable)
	case redisurl.Sentinel:
		return fmt.Errorf("%w; %w: the hosts in the URL are not sentinels: list the sentinels (port 26379), or use redis:// for a single server",
			err, ErrUnsuitable)
	}
	return err
}

// addressOf returns the NodeReport.Address of a master.
func (c *Conn) addressOf(master redis.UniversalClient) string {
	node, ok := master.(*redis.Client)
	if ok && c.kind == redisurl.Cluster {
		return node.Options().Addr
	}
	return c.endpoint
}

// queryNode queries a server in one round trip.
func (c *Conn) queryNode(ctx context.Context, client redis.UniversalClient) (nodeFacts, error) {
	pipe := client.Pipeline()
	info := pipe.Info(ctx)          // name no sections: Redis 6 would reject a list instead of reporting its version
	cluster := new(redis.StringCmd) // stays empty without a Cluster
	if c.kind == redisurl.Cluster {
		cluster = pipe.ClusterInfo(ctx)
	}
	ask := []any{"command", "info"}
	for _, name := range neededCommands {
		ask = append(ask, name)
	}
	commands := pipe.Do(ctx, ask...)

	cmds, err := rediserr.Settle(pipe.Exec(ctx))
	for _, cmd := range cmds {
		class := rediserr.Classify(ctx, cmd.Err())
		refused := class == rediserr.Denied || class == rediserr.Permanent // the user may lack a permission
		if cmd.Err() != nil && !refused {
			return nodeFacts{}, err
		}
	}

	facts := nodeFacts{fields: make(map[string]string), infoDenied: info.Err() != nil}
	for line := range strings.Lines(info.Val() + "\n" + cluster.Val()) {
		name, value, _ := strings.Cut(strings.TrimRight(line, "\r\n"), ":")
		facts.fields[name] = value
	}
	known, _ := commands.Slice() // none if the user may not call COMMAND
	for i, command := range known {
		if command == nil {
			facts.missingCommands = append(facts.missingCommands, neededCommands[i])
		}
	}
	return facts, nil
}

// checkUsable returns an error if the server cannot be used: ErrUnsuitable if an operator has to act, and
// ErrUnavailable if the problem is transient.
func (c *Conn) checkUsable(n NodeReport) error {
	op := opInspect + n.Address
	unsuitable := func(text string) error { return fmt.Errorf("%s: %w: %s", op, ErrUnsuitable, text) }
	unavailable := func(text string) error {
		return &Error{Op: op, Family: configFamily, Class: rediserr.Unavailable, Err: errors.New(text)}
	}
	switch {
	case isTooOld(n.Version):
		return unsuitable(fmt.Sprintf("it is Redis %s; use %d.0 or newer", n.Version, oldestMajor))
	case n.Mode == "sentinel":
		return unsuitable("it is a sentinel, which stores no data; use redis+sentinel://host:port/master")
	case n.Mode == "cluster" && c.kind != redisurl.Cluster:
		return unsuitable("it is a node of a Redis Cluster; use redis+cluster://host:port, or a redis.ClusterClient")
	case n.Role == "slave" && c.kind == redisurl.Sentinel:
		return unavailable("the server that the sentinels report as master is still a replica; a failover is in progress")
	case n.Role == "slave" && c.kind == redisurl.Cluster:
		return unavailable("the node that the cluster reports as a master has become a replica; a failover is in progress")
	case n.Role == "slave":
		return unsuitable("it is a replica and rejects writes (READONLY); " +
			"set REDIS_URL to the primary, or to redis+sentinel://host:port/master so that the sentinels find it")
	case n.ClusterState == "fail":
		return unavailable("the cluster's state is fail: a slot has no master, or this node is cut off; see CLUSTER INFO there")
	}
	return nil
}
