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

// neededCommands are those that operators rename or services leave out, and that this module needs.
var neededCommands = []string{"eval", "evalsha", "bzpopmin", "watch", "multi", "exec", "publish", "subscribe", "scan"}

// inspectNode adds what is known of one server to the report. It returns an error if the server
// cannot be used now.
func (c *Conn) inspectNode(ctx context.Context, client redis.UniversalClient, r *Report) error {
	address := c.endpoint
	if node, ok := client.(*redis.Client); ok && c.kind == redisurl.Cluster {
		address = node.Options().Addr
	}
	facts, err := c.askNode(ctx, client)
	if err != nil {
		return err
	}
	node := facts.report(address)
	r.Nodes = append(r.Nodes, node)
	if err := c.checkUsable(node); err != nil {
		return err
	}
	if facts.infoDenied {
		r.add(TopicUnknown, address, "the user may not call INFO, so that version, memory policy and persistence were not looked at; "+
			"see that the policy is noeviction, or grant +info")
	}
	r.addSettings(node)
	const allSlots = "16384"
	if assigned := facts.fields["cluster_slots_assigned"]; assigned != "" && assigned != allSlots {
		r.add(TopicSlots, address, "only "+assigned+" of "+allSlots+" slots have a master (cluster-require-full-coverage is off): "+
			"keys of the others cannot be reached; assign them")
	}
	for _, command := range facts.missingCommands {
		r.add(TopicCommands, address, "Redis does not have "+strings.ToUpper(command)+" under that name: activities that need it wait, "+
			"and status events may stay in the worker; remove its rename-command from Redis' configuration")
	}
	return nil
}

// nodeFacts is what a server says of itself, as far as the user may ask.
type nodeFacts struct {
	fields          map[string]string // of INFO and CLUSTER INFO
	infoDenied      bool
	missingCommands []string // of neededCommands
}

// askNode gets the facts of a server in one round trip.
func (c *Conn) askNode(ctx context.Context, client redis.UniversalClient) (nodeFacts, error) {
	pipe := client.Pipeline()
	info := pipe.Info(ctx) // all sections, since Redis 6 accepts only one at a time, and that version is to be recognized
	cluster := new(redis.StringCmd)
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

// checkUsable returns an error if the server cannot be used.
func (c *Conn) checkUsable(n NodeReport) error {
	wrong := func(format string, args ...any) error {
		return fmt.Errorf(opInspect+"%s: %w: it "+format, append([]any{n.Address, ErrUnsuitable}, args...)...)
	}
	passes := func(text string) error {
		return &Error{Op: opInspect + n.Address, Family: configFamily, Class: rediserr.Unavailable, Err: errors.New(text)}
	}
	major, _, _ := strings.Cut(n.Version, ".")
	version, err := strconv.Atoi(major)
	switch {
	case err == nil && version < oldestMajor:
		return wrong("is Redis %s; use %d.0 or newer", n.Version, oldestMajor)
	case n.Mode == "sentinel":
		return wrong("is a sentinel, which keeps no data; use redis+sentinel://host:port/master")
	case n.Mode == "cluster" && c.kind != redisurl.Cluster:
		return wrong("is a node of a Redis Cluster; use redis+cluster://host:port, or a redis.ClusterClient")
	case n.Role == "slave" && c.kind == redisurl.Sentinel:
		return passes("the server that the sentinels name is still a replica; a fail-over is under way")
	case n.Role == "slave":
		return wrong("is a replica and refuses writes (READONLY); " +
			"name the primary in REDIS_URL, or the sentinels by redis+sentinel://host:port/master so that it is found")
	case n.ClusterState == "fail":
		return passes("the cluster's state is fail: a slot has no master, or this node is cut off; see CLUSTER INFO there")
	}
	return nil
}

// addSettings adds the risks in the server's settings.
func (r *Report) addSettings(n NodeReport) {
	if policy := n.MaxMemoryPolicy; policy != "" && policy != "noeviction" {
		text := "maxmemory-policy is " + policy + ": when the memory is full, Redis removes leases, configs and events before their time" +
			" (volatile policies too, as all keys of this module expire); two activities may then hold one lock, and a config is not found" +
			"; set noeviction, under which writes fail and are tried again, or use a separate Redis"
		if n.MaxMemory == 0 {
			text += " (no maxmemory is set here, so this begins when one is)"
		}
		r.add(TopicEviction, n.Address, text)
	}
	if n.AppendOnly == "no" {
		r.add(TopicPersistence, n.Address, "there is no append-only file: a restart forgets who holds which lock, "+
			"so another may be granted it while its holder still works, and it forgets configs; "+
			"set appendonly yes (for locks with appendfsync always), and be able to save configs again")
	}
}
