package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/connection/health"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/slotmap"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Thresholds for warnings.
const (
	slowPing           = 5 * time.Millisecond
	maxClockDifference = time.Second
)

// checkRedis checks every Redis server that a worker with this environment uses.
func checkRedis(ctx context.Context, d *doctorCommand, env cli.Lookup) {
	plugin, err := d.NewPlugin(env, slog.New(slog.DiscardHandler), func(o *worker.Options) {
		if d.URL == "" {
			o.Environment = env // includes REDIS_LOCK_URLS, which NewPlugin would hide
		}
	})
	if err != nil {
		d.add(statusFail, "configs", "options", "%v", err)
		return
	}
	defer func() { _ = plugin.Close(context.WithoutCancel(ctx)) }()
	configs, masters, connErr := plugin.Conns(ctx)
	space, nameErr := keys.NewSpace(d.KeyNamespace(env), d.ChannelPrefix)
	if err := errors.Join(connErr, nameErr); err != nil {
		d.add(statusFail, "configs", "options", "%v", err)
		return
	}

	report, usable := checkDeployment(ctx, d, "configs", configs, space, slices.Concat(lockCalls, cleanupCalls, otherCalls))
	if usable {
		_, options, _ := plugin.Redis(ctx) // cannot fail, because Conns has opened the connection
		checkMemory(ctx, d, configs.Client(), report, space, options.MaxMemory)
		checkPubSub(ctx, d, configs.Client(), space)
	}
	configsPassed := d.failures() == 0
	checkLockMasters(ctx, d, masters, space)
	lockServer, grantsLocks := "configs", true
	if len(masters) > 0 {
		lockServer, grantsLocks = "locks", checkQuarantine(ctx, d, plugin)
	}
	allPassed := d.failures() == 0

	// The trial writes real test data. It is skipped after a failed check, because it would only report the same problem
	// again.
	trial := newTrial(d, plugin, configs, masters, space)
	if configsPassed {
		try(ctx, d, "configs", "config", trial.config, "saved a config, read it back and deleted it")
		try(ctx, d, "configs", "event", trial.event, "published an event, received it and deleted it")
	}
	if allPassed && grantsLocks {
		tryLocks(ctx, d, lockServer, trial)
	}
}

// checkDeployment checks the servers behind a connection. calls has a harmless call of each command that the user
// needs. usable reports whether the servers respond.
func checkDeployment(
	ctx context.Context, d *doctorCommand, name string, conn *redisstate.Conn, space keys.Space, calls []call,
) (report redisstate.Report, usable bool) {
	bounded, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	report, err := conn.Inspect(bounded)
	if err != nil {
		d.add(statusFail, name, "server", "%v", err)
		return report, false
	}
	addReport(d, name, report)

	if report.Deployment == "cluster" {
		calls = slices.Concat(clusterCalls, calls)
	}
	err = eachMaster(bounded, conn.Client(), func(_ context.Context, client *redis.Client) {
		ctx, cancel := context.WithTimeout(ctx, d.Timeout) // for each master, since a Cluster can have many
		defer cancel()
		master := checkedMaster{
			client: client, deployment: name, name: serverName(name, report, client.Options().Addr), key: keyOn(ctx, conn.Client(), client, space),
		}
		checkTLS(ctx, d, master.name, client)
		checkTime(ctx, d, master.name, client, health.MaxRoundTrip(report.Deployment == "cluster"))
		checkCommands(ctx, d, master, calls)
		checkDefaultUser(ctx, d, master)
		switch report.Deployment {
		case "sentinel":
			checkReplicas(ctx, d, master, true)
			checkQuorum(d, name, private.Of(conn).Quorums(ctx))
		case "cluster":
			checkShard(ctx, d, master)
		default:
			if replicas := checkReplicas(ctx, d, master, false); replicas > 0 {
				checkProxiedFailover(ctx, d, master, replicas)
			}
		}
	})
	if err != nil {
		addFailedRequest(d, name, "server", err)
	}
	return report, err == nil
}

// checkedMaster is a server that should accept writes.
type checkedMaster struct {
	client     *redis.Client
	deployment string // configs, lock-1, lock-2...
	name       string // the server's name in findings; see serverName
	key        string // a key that the checks may write on this server
}

// keyOn returns a key for test writes, which the workers' ACL rules allow but no worker uses. In a Cluster, the key
// belongs to master.
func keyOn(ctx context.Context, client redis.UniversalClient, master *redis.Client, space keys.Space) string {
	randomKey := func() string { return space.Health(1<<20 + rand.N(1<<30)) }
	cluster, isCluster := client.(*redis.ClusterClient)
	if !isCluster {
		return randomKey()
	}
	const maxTries = 20 * 16384 // enough for a master with one slot; a try sends no request
	for range maxTries {
		key := randomKey()
		if owner, err := cluster.MasterForKey(ctx, key); err != nil || owner.Options().Addr == master.Options().Addr {
			return key
		}
	}
	return randomKey() // checkCommands reports the redirection
}

// serverName returns the name of a server in findings: the name of its deployment, and in a Cluster its address
// too.
func serverName(deployment string, report redisstate.Report, address string) string {
	if report.Deployment == "cluster" {
		return deployment + " " + address
	}
	return deployment
}

// eachMaster calls check for each master behind a client, one at a time.
func eachMaster(ctx context.Context, client redis.UniversalClient, check func(context.Context, *redis.Client)) error {
	switch client := client.(type) {
	case *redis.Client:
		check(ctx, client)
	case *redis.ClusterClient:
		var mu sync.Mutex // ForEachMaster calls the function concurrently
		return slotmap.ForEachMaster(ctx, client, func(ctx context.Context, master *redis.Client) error {
			mu.Lock()
			defer mu.Unlock()
			check(ctx, master)
			return nil
		})
	}
	return nil
}

// addReport adds what the servers of a deployment report about themselves.
func addReport(d *doctorCommand, name string, report redisstate.Report) {
	for _, node := range report.Nodes {
		server := serverName(name, report, node.Address)
		addSettings(d, server, report, node)
		if isLockMaster := name != "configs"; isLockMaster {
			addMemory(d, server, node)
		}
	}
	for _, found := range report.Findings {
		if found.Topic == redisstate.TopicCommands {
			continue // checkCommands tests every command, and reports the missing ones
		}
		d.add(statusWarn, serverName(name, report, found.Node), string(found.Topic), "%s", found.Text)
	}
}

// addFailedRequest adds the error of a request to a server that has responded before.
func addFailedRequest(d *doctorCommand, name, check string, err error) {
	if rediserr.ReasonOf(err) == rediserr.ReasonTimeout {
		d.add(statusFail, name, check, "%s; the server or the network has stalled; retry with a longer --timeout", rediserr.Text(err))
		return
	}
	d.add(statusFail, name, check, "%s", rediserr.Text(err))
}

// addSettings adds findings about the server and its correct settings. Report.Findings
// has the incorrect ones.
func addSettings(d *doctorCommand, name string, report redisstate.Report, node redisstate.NodeReport) {
	state := node.Role
	if node.ClusterState != "" {
		state += ", cluster state " + node.ClusterState
	}
	d.add(statusOK, name, "server", "Redis %s at %s (%s, %s)",
		cmp.Or(node.Version, "(unknown version)"), node.Address, report.Deployment, state)
	if node.AppendOnly == "yes" {
		d.add(statusOK, name, string(redisstate.TopicPersistence), "appendonly is yes")
	}
	if node.MaxMemoryPolicy == "noeviction" {
		d.add(statusOK, name, string(redisstate.TopicEviction), "maxmemory-policy is noeviction")
	}
}

// checkTime measures round trips, and compares the server's clock with this machine's. Workers treat a server as
// unavailable if its round trips take maxRoundTrip or longer.
func checkTime(ctx context.Context, d *doctorCommand, name string, client *redis.Client, maxRoundTrip time.Duration) {
	const roundTrips, slowRoundTrips = 21, 3
	var took []time.Duration
	var difference time.Duration
	for range roundTrips {
		if len(took) == slowRoundTrips && slices.Min(took) >= maxRoundTrip { // stop early: more round trips would exceed --timeout
			break
		}
		start := time.Now()
		serverTime, err := client.Time(ctx).Result()
		if err != nil {
			addFailedRequest(d, name, "latency", err)
			return
		}
		roundTrip := time.Since(start)
		took = append(took, roundTrip)
		halfway := start.Add(roundTrip / 2)
		difference = serverTime.Sub(halfway).Round(time.Millisecond)
	}

	slices.Sort(took)
	median := took[len(took)/2].Round(time.Microsecond)
	switch {
	case median >= maxRoundTrip:
		d.add(statusFail, name, "latency", "a round trip takes %s, which is too slow for workers: from %s on, they take this server for unavailable, "+
			"and activities wait; run Redis closer to the workers, and check SLOWLOG GET", median, maxRoundTrip)
	case median > slowPing:
		d.add(statusWarn, name, "latency", "a round trip takes %s, and a lock needs several; "+
			"run Redis close to the workers, and check SLOWLOG GET", median)
	default:
		d.add(statusOK, name, "latency", "a round trip takes %s", median)
	}
	if difference.Abs() > maxClockDifference {
		d.add(statusWarn, name, "clock", "differs from this machine's by %s: fencing tokens may not increase after Redis loses data, "+
			"and cached states may be stale; synchronize both clocks with NTP", difference)
	} else {
		d.add(statusOK, name, "clock", "differs from this machine's by %s", difference)
	}
}

// checkPubSub publishes a message and waits for it, and checks that the user may subscribe to
// an event channel.
func checkPubSub(ctx context.Context, d *doctorCommand, client redis.UniversalClient, space keys.Space) {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	took, err := echo(ctx, client, space)
	switch {
	case err == nil:
		d.add(statusOK, "configs", "pubsub", "a published message arrived after %s", took.Round(time.Microsecond))
		checkPatterns(ctx, d, client, space)
	case rediserr.ReasonOf(err) == rediserr.ReasonOOM: // happens on Redis 8.8; only a warning, since the check "writes" fails too
		d.add(statusWarn, "configs", "pubsub", "Redis is out of memory, and rejects new subscriptions; raise maxmemory")
	case rediserr.ReasonOf(err) == rediserr.ReasonDenied:
		d.add(statusFail, "configs", "pubsub", "%s; the user needs +publish +subscribe +unsubscribe, and the channels %s and %s:*",
			rediserr.Text(err), space.ChannelPattern(), space.Namespace())
	default:
		addFailedRequest(d, "configs", "pubsub", err)
	}
}

// checkPatterns checks that the user may subscribe to the channels of all workflows. A denial is only a warning,
// because subscribers then fall back to polling.
func checkPatterns(ctx context.Context, d *doctorCommand, client redis.UniversalClient, space keys.Space) {
	listener := client.PSubscribe(ctx, space.ChannelPattern())
	defer func() { _ = listener.Close() }()
	_, err := listener.Receive(ctx)
	switch {
	case err == nil:
		d.add(statusOK, "configs", "patterns", "subscribed to %s", space.ChannelPattern())
	case rediserr.IsCommandRejected(err):
		d.add(statusWarn, "configs", "patterns", "%s; without PSUBSCRIBE, SubscribeAll, watch and serve poll every 2 s; "+
			"if this Redis has the command, grant +psubscribe +punsubscribe &%s", rediserr.Text(err), space.ChannelPattern())
	default:
		addFailedRequest(d, "configs", "patterns", err)
	}
}

// echo returns how long a published message takes to come back.
func echo(ctx context.Context, client redis.UniversalClient, space keys.Space) (time.Duration, error) {
	own := space.Probe(fmt.Sprint("doctor-", time.Now().UnixNano()))
	listener := client.Subscribe(ctx)
	defer func() { _ = listener.Close() }()
	for _, channel := range []string{own, space.Channel("doctor")} { // one at a time, as workers do
		if err := listener.Subscribe(ctx, channel); err != nil {
			return 0, err
		}
		if _, err := listener.Receive(ctx); err != nil {
			return 0, err
		}
	}
	start := time.Now()
	if err := client.Publish(ctx, own, "").Err(); err != nil {
		return 0, err
	}
	_, err := listener.ReceiveMessage(ctx)
	return time.Since(start), err
}
