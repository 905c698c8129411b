package redisstate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/redisurl"
)

// oldestMajor is the oldest major version of Redis that has all required commands: 7.0
// added SET with both NX and GET, and PEXPIRE with GT.
const oldestMajor = 7

// neededCommands are commands that this module needs, and that operators sometimes rename or services leave out.
var neededCommands = []string{"eval", "evalsha", "bzpopmin", "watch", "multi", "exec", "publish", "subscribe", "scan"}

// addressOf returns the NodeReport.Address of a master.
func (c *Conn) addressOf(master redis.UniversalClient) string {
	node, ok := master.(*redis.Client)
	if ok && c.kind == redisurl.Cluster {
		return node.Options().Addr
	}
	return c.endpoint
}

// nodeFacts is what a server reports about itself, as far as the user's permissions allow.
type nodeFacts struct {
	fields          map[string]string // of INFO and CLUSTER INFO
	infoDenied      bool
	missingCommands []string // of neededCommands
}

// queryNode queries a server in one round trip.
func (c *Conn) queryNode(ctx context.Context, client redis.UniversalClient) (nodeFacts, error) {
	pipe := client.Pipeline()
	info := pipe.Info(ctx)          // no list of sections: Redis 6 would reject it instead of reporting its version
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

func (f nodeFacts) report(address string) NodeReport {
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(f.fields[name], 10, 64)
		return n
	}
	return NodeReport{
		Address:         address,
		Version:         f.fields["redis_version"],
		Mode:            cmp.Or(f.fields["redis_mode"], f.fields["server_mode"]), // Valkey has the latter
		Role:            f.fields["role"],
		UsedMemory:      number("used_memory"),
		MaxMemory:       number("maxmemory"),
		MaxMemoryPolicy: f.fields["maxmemory_policy"],
		AppendOnly:      map[string]string{"1": "yes", "0": "no"}[f.fields["aof_enabled"]],
		RunID:           f.fields["run_id"],
		ClusterState:    f.fields["cluster_state"],
	}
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
	case n.Role == "slave":
		return unsuitable("it is a replica and rejects writes (READONLY); " +
			"set REDIS_URL to the primary, or to redis+sentinel://host:port/master so that the sentinels find it")
	case n.ClusterState == "fail":
		return unavailable("the cluster's state is fail: a slot has no master, or this node is cut off; see CLUSTER INFO there")
	}
	return nil
}

// isTooOld reports false for a version that is not a number.
func isTooOld(version string) bool {
	digits, _, _ := strings.Cut(version, ".")
	major, err := strconv.Atoi(digits)
	return err == nil && major < oldestMajor
}

// addFindings adds what an operator should know about a usable server.
func (r *Report) addFindings(n NodeReport, facts nodeFacts) {
	if facts.infoDenied {
		r.add(TopicUnknown, n.Address, "the user may not call INFO, so version, memory policy and persistence were not checked; "+
			"make sure that the policy is noeviction, or grant +info")
	}
	if policy := n.MaxMemoryPolicy; policy != "" && policy != "noeviction" {
		text := "maxmemory-policy is " + policy + ": when memory is full, Redis evicts locks, configs and events" +
			" (volatile policies too, since all keys of the plugin have a TTL); two activities may then hold one lock, and configs go missing" +
			"; set noeviction, under which writes fail and are retried, or use a separate Redis"
		if n.MaxMemory == 0 {
			text += " (no maxmemory is set here, so this applies once one is)"
		}
		r.add(TopicEviction, n.Address, text)
	}
	if n.AppendOnly == "no" {
		r.add(TopicPersistence, n.Address, "there is no append-only file: a restart loses locks, "+
			"so a lock may be granted again while its holder is still running, and it loses configs; "+
			"set appendonly yes (for locks with appendfsync always), and be able to save configs again")
	}
	const allSlots = "16384"
	if assigned := facts.fields["cluster_slots_assigned"]; assigned != "" && assigned != allSlots {
		r.add(TopicSlots, n.Address, "only "+assigned+" of "+allSlots+" slots have a master (cluster-require-full-coverage is off): "+
			"keys of the others cannot be reached; assign them")
	}
	for _, command := range facts.missingCommands {
		r.add(TopicCommands, n.Address, "Redis does not have "+strings.ToUpper(command)+" under that name: activities that need it wait, "+
			"and status events may stay in the worker; remove its rename-command from Redis' configuration")
	}
}
