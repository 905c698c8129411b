package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Thresholds of warnings.
const (
	slowPing           = 5 * time.Millisecond
	maxClockDifference = time.Second
	almostFull         = 90 // per cent of maxmemory
)

// checkRedis checks every Redis server that a worker with this environment uses.
func (e *doctorRun) checkRedis(ctx context.Context, env lookup) {
	plugin, err := e.open(env, slog.New(slog.DiscardHandler), func(o *worker.Options) {
		if e.url == "" {
			o.Environment = env // with the lock masters
		}
	})
	if err != nil {
		e.add(statusFail, "configs", "options", "%v", err)
		return
	}
	defer func() { _ = plugin.Close(context.WithoutCancel(ctx)) }()
	configs, masters, err := plugin.Conns(ctx)
	space, badName := keys.NewSpace(e.prefix(env), e.channels)
	if err := errors.Join(err, badName); err != nil {
		e.add(statusFail, "configs", "options", "%v", err)
		return
	}
	_, usable := e.checkDeployment(ctx, "configs", configs, space.Health(0), lockCommands+" "+otherCommands)
	if usable {
		e.checkPubSub(ctx, configs.Client(), space)
	}
	e.checkLockMasters(ctx, masters, space.Health(0))
	if len(masters) > 0 {
		e.checkQuarantine(ctx, plugin)
	}
}

// checkDeployment checks the servers behind a connection; ok reports whether it can be used.
func (e *doctorRun) checkDeployment(ctx context.Context, name string, conn *redisstate.Conn, key, commands string) (_ redisstate.Report, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	report, err := conn.Inspect(ctx)
	if err != nil {
		e.add(statusFail, name, "server", "%v", err)
		return report, false
	}
	serverName := func(address string) string {
		if report.Deployment == "cluster" {
			return name + " " + address
		}
		return name
	}
	for _, node := range report.Nodes {
		e.addSettings(serverName(node.Address), report, node)
	}
	for _, found := range report.Findings {
		if found.Topic == redisstate.TopicCommands {
			continue // checkCommands asks for them all
		}
		e.add(statusWarn, serverName(found.Node), string(found.Topic), "%s", found.Text)
	}
	if report.Deployment == "cluster" {
		commands += " asking" // sent before a command whose slot is moving
	}
	var mu sync.Mutex // ForEachMaster calls the function concurrently
	check := func(ctx context.Context, server *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		name := serverName(server.Options().Addr)
		e.checkTLS(ctx, name, server)
		e.checkTime(ctx, name, server)
		e.checkCommands(ctx, name, server, key, commands)
		return nil
	}
	switch client := conn.Client().(type) {
	case *redis.Client:
		err = check(ctx, client)
	case *redis.ClusterClient:
		err = client.ForEachMaster(ctx, check)
	}
	if err != nil {
		e.addFailedRequest(name, "server", err)
	}
	return report, err == nil
}

// addFailedRequest adds the error of a request to a server that has answered before.
func (e *doctorRun) addFailedRequest(name, check string, err error) {
	if rediserr.ReasonOf(err) == rediserr.ReasonTimeout {
		e.add(statusFail, name, check, "%s; the server or the network has stalled; check again, with a longer --timeout", rediserr.Text(err))
		return
	}
	e.add(statusFail, name, check, "%s", rediserr.Text(err))
}

// addSettings adds findings about the server and the settings that are right. Report.Findings
// has those that are wrong.
func (e *doctorRun) addSettings(name string, report redisstate.Report, node redisstate.NodeReport) {
	state := node.Role
	if node.ClusterState != "" {
		state += ", cluster state " + node.ClusterState
	}
	e.add(statusOK, name, "server", "Redis %s at %s (%s, %s)",
		cmp.Or(node.Version, "of an unknown version"), node.Address, report.Deployment, state)
	if node.AppendOnly == "yes" {
		e.add(statusOK, name, string(redisstate.TopicPersistence), "there is an append-only file")
	}
	if node.MaxMemoryPolicy == "noeviction" {
		e.add(statusOK, name, string(redisstate.TopicEviction), "maxmemory-policy is noeviction")
	}
	const mb = 1 << 20
	used, most := node.UsedMemory, node.MaxMemory
	switch {
	case used == 0: // unknown
	case most == 0:
		e.add(statusOK, name, "memory", "%d MB are used; there is no maxmemory", used/mb)
	case used*100 >= most*almostFull:
		e.add(statusWarn, name, "memory", "%d of %d MB are used; raise maxmemory before Redis refuses writes", used/mb, most/mb)
	default:
		e.add(statusOK, name, "memory", "%d of %d MB are used", used/mb, most/mb)
	}
}

// checkTime measures round trips, and compares the server's clock with this machine's.
func (e *doctorRun) checkTime(ctx context.Context, name string, client *redis.Client) {
	const roundTrips = 21
	took := make([]time.Duration, roundTrips)
	var difference time.Duration
	for i := range took {
		begun := time.Now()
		serverTime, err := client.Time(ctx).Result()
		if err != nil {
			e.addFailedRequest(name, "latency", err)
			return
		}
		took[i] = time.Since(begun)
		difference = serverTime.Sub(begun.Add(took[i] / 2)).Round(time.Millisecond)
	}
	slices.Sort(took)
	if median := took[len(took)/2].Round(time.Microsecond); median > slowPing {
		e.add(statusWarn, name, "latency", "a round trip takes %s, and locks take several; "+
			"run Redis near the workers, and see SLOWLOG GET there", median)
	} else {
		e.add(statusOK, name, "latency", "a round trip takes %s", median)
	}
	if difference.Abs() > maxClockDifference {
		e.add(statusWarn, name, "clock", "it differs from this machine's by %s: fences may not rise after Redis lost its data, "+
			"and cached states may be outdated; synchronize both clocks with NTP", difference)
	} else {
		e.add(statusOK, name, "clock", "it differs from this machine's by %s", difference)
	}
}

// Commands that the plugin uses, named as in ACL rules. Lock masters need only lockCommands.
const (
	lockCommands  = "set get getrange copy pexpire expire zadd zincrby zrem bzpopmin evalsha eval time client|setname del"
	otherCommands = "setnx exists pttl mget incrby scan watch unwatch multi exec " +
		"hset hsetnx hget hgetall hdel hexists hlen hincrby hincrbyfloat rpush rpushx lrange ltrim " +
		"zcard zcount zmscore zrange zrangebyscore zremrangebyscore zscan"
)

// missingScript returns which commands the user may not call on the key that is the first argument, or Redis does
// not have. It does not declare the key, since that may belong to another master.
const missingScript = `
local missing, key = {}, table.remove(ARGV, 1)
for _, name in ipairs(redis.acl_check_cmd and ARGV or {}) do -- an embedded Redis has no permissions
	local command, sub = string.match(name, '([^|]+)|?(.*)')
	local known, allowed = pcall(redis.acl_check_cmd, command, sub ~= '' and sub or key, key, key)
	if not (known and allowed) then
		table.insert(missing, name)
	end
end
return missing`

// writeRemedies are the remedies if Redis rejects writes.
var writeRemedies = map[rediserr.Reason]string{
	rediserr.ReasonOOM:        "its memory is full: raise maxmemory, or shorten the time to live of configs",
	rediserr.ReasonMisconf:    "it cannot write to its disk: see its log",
	rediserr.ReasonNoReplicas: "after a fail-over, wait for its replicas; otherwise start them, or lower min-replicas-to-write",
	rediserr.ReasonReadOnly:   "it is a replica now: name the sentinels in the URL",
}

// checkCommands checks which commands the user may call, and whether Redis accepts writes.
func (e *doctorRun) checkCommands(ctx context.Context, name string, client *redis.Client, key, commands string) {
	refused := client.Set(ctx, key, "", time.Second).Err()
	unread := client.Get(ctx, key).Err()
	if rediserr.IsKeyDenied(refused) || rediserr.IsKeyDenied(unread) {
		e.add(statusFail, name, "commands", "the user may not use the key %s; grant all keys of the namespace", key)
		return
	}
	missing, err := client.Eval(ctx, missingScript, nil, strings.Fields(key+" "+commands)).StringSlice()
	switch {
	case err == nil:
	case rediserr.Classify(ctx, err) == rediserr.Denied:
		missing = []string{"eval"} // which tells the others
	default:
		e.addFailedRequest(name, "commands", err)
		return
	}
	slices.Sort(missing)
	required := slices.ContainsFunc(missing, func(name string) bool { return !strings.HasPrefix(name, "client|") })
	grant := "+" + strings.Join(missing, " +")
	switch {
	case required:
		e.add(statusFail, name, "commands", "the user may not call all commands that the plugin needs, or Redis does not have them; "+
			"grant %s (docs/acl.md)", grant)
	case len(missing) > 0:
		e.add(statusWarn, name, "commands", "temporal-redis locks cannot count waiters, as a command is missing; grant %s (docs/acl.md)", grant)
	default:
		e.add(statusOK, name, "commands", "the user may call all commands that the plugin uses")
	}
	if remedy := writeRemedies[rediserr.ReasonOf(refused)]; remedy != "" {
		e.add(statusFail, name, "writes", "%s; %s", rediserr.Text(refused), remedy)
	}
}

// checkPubSub publishes a message and waits for it, and checks that the user may subscribe to
// a channel of events.
func (e *doctorRun) checkPubSub(ctx context.Context, client redis.UniversalClient, space keys.Space) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	took, err := echo(ctx, client, space)
	switch {
	case err == nil:
		e.add(statusOK, "configs", "pubsub", "a published message arrived after %s", took.Round(time.Microsecond))
	case rediserr.IsReply(err):
		e.add(statusFail, "configs", "pubsub", "%s; the user needs +publish +subscribe +unsubscribe, and the channels %s and %s:*",
			rediserr.Text(err), space.ChannelPattern(), space.Namespace())
	default:
		e.addFailedRequest("configs", "pubsub", err)
	}
}

// echo returns how long a published message takes to come back.
func echo(ctx context.Context, client redis.UniversalClient, space keys.Space) (time.Duration, error) {
	own := space.Probe(fmt.Sprint("doctor-", time.Now().UnixNano()))
	listener := client.Subscribe(ctx, own, space.Channel("doctor"))
	defer func() { _ = listener.Close() }()
	for range 2 { // confirmations
		if _, err := listener.Receive(ctx); err != nil {
			return 0, err
		}
	}
	begun := time.Now()
	if err := client.Publish(ctx, own, "").Err(); err != nil {
		return 0, err
	}
	_, err := listener.ReceiveMessage(ctx)
	return time.Since(begun), err
}
