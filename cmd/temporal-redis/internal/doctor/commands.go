package doctor

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// call is a harmless Redis command line with which doctor tests a permission. It has the command's name as ACL rules
// spell it, followed by the arguments. The word KEY is replaced with doctor's test key.
type call string

func (c call) command() string {
	name, _, _ := strings.Cut(string(c), " ")
	return name
}

func (c call) arguments(key string) (args []any) {
	for word := range strings.FieldsSeq(strings.Replace(string(c), "|", " ", 1)) {
		if word == "KEY" {
			word = key
		}
		args = append(args, word)
	}
	return args
}

// Calls of all commands that the plugin uses.
var (
	// lockCalls cover all commands that the plugin uses on a lock master.
	lockCalls = []call{
		"set KEY 1 px 10000", "get KEY", "getrange KEY 0 0", "zadd KEY 1 m", "zincrby KEY 1 m", "zrem KEY m",
		"bzpopmin KEY 0.01", "evalsha 0 0", "eval return 0", "time", "client|setname doctor", "expire KEY 10", "pexpire KEY 10000", "del KEY",
	}
	otherCalls = []call{
		"setnx KEY 1", "exists KEY", "pttl KEY", "mget KEY", "incrby KEY 1", "scan 0 count 1", "watch KEY", "unwatch",
		"hset KEY f 1", "hsetnx KEY f 1", "hget KEY f", "hgetall KEY", "hdel KEY f", "hexists KEY f", "hlen KEY",
		"hincrby KEY f 1", "hincrbyfloat KEY f 1", "rpush KEY 1", "rpushx KEY 1", "lrange KEY 0 0", "ltrim KEY 0 0",
		"zcard KEY", "zcount KEY 0 0", "zmscore KEY m", "zrange KEY 0 0", "zrangebyscore KEY 0 0", "zremrangebyscore KEY 0 0", "zscan KEY 0",
		"del KEY", "multi", "exec",
	}
	// cleanupCalls are needed only to pack and delete status events when Redis gets full.
	cleanupCalls = []call{"hkeys KEY", "llen KEY", "lindex KEY 0"}
	// clusterCalls are needed only on a Cluster, where the client sends ASKING before a command whose slot is migrating.
	clusterCalls = []call{"asking"}
	// newRedislockCalls are needed only by programs that upgrade bsm/redislock to 0.10.
	newRedislockCalls = []call{"mget KEY", "mset KEY 1", "msetnx KEY 1", "del KEY"}
)

// writeRemedies are the remedies if Redis rejects writes.
var writeRemedies = map[rediserr.Reason]string{
	rediserr.ReasonOOM:        "Redis is out of memory: raise maxmemory, or free some; the check keys shows what takes it",
	rediserr.ReasonMisconf:    "Redis cannot write to disk: see its log",
	rediserr.ReasonNoReplicas: "start its replicas, or set min-replicas-to-write to 0; a value of 1 needs two replicas for each master",
	rediserr.ReasonRefused:    "workers treat this as an outage; on a managed service, check the quotas of your plan",
	rediserr.ReasonReadOnly:   "the server is now a replica: put the sentinels in the URL",
}

// checkCommands checks which commands the user may call, and whether Redis accepts writes.
func checkCommands(ctx context.Context, d *doctorCommand, master checkedMaster, calls []call) {
	name, client, key := master.name, master.client, master.key
	writeErr := client.Set(ctx, key, "", time.Second).Err()
	readErr := client.Get(ctx, key).Err()
	if rediserr.IsKeyDenied(writeErr) || rediserr.IsKeyDenied(readErr) {
		d.add(statusFail, name, "commands", "the user is denied access to the key %s; grant all keys of the namespace", key)
		return
	}

	missing, err := missingCommands(ctx, client, key, calls)
	if err != nil {
		addFailedRequest(d, name, "commands", err)
		return
	}
	var missingForUpgrade []string
	if len(missing) == 0 {
		missingForUpgrade, _ = missingCommands(ctx, client, key, newRedislockCalls) // the result only adds a hint, so errors are ignored
	}
	addCommands(d, name, missing, missingForUpgrade)

	if remedy := writeRemedies[rediserr.ReasonOf(writeErr)]; remedy != "" {
		d.add(statusFail, name, "writes", "%s; %s", rediserr.Text(writeErr), remedy)
	} else if writeErr != nil && !slices.Contains(missing, "set") {
		d.addUnchecked(name, "whether it accepts writes", rediserr.Text(writeErr)+"; run doctor again")
	}
}

// missingCommands sends the calls, and returns, sorted, the commands that the user may not call or that Redis does not
// have. Redis checks both before anything else, so any other error reply, such as WRONGTYPE or MOVED, shows that the
// command is allowed.
func missingCommands(ctx context.Context, client *redis.Client, key string, calls []call) (missing []string, err error) {
	// The calls change the state of their connection, so it must not return to the client's pool.
	own := redisdial.Separate(client, func(*redis.Options) {})
	defer func() { _ = own.Close() }()
	pipe := own.Pipeline()
	for _, c := range calls {
		pipe.Do(ctx, c.arguments(key)...)
	}
	replies, _ := rediserr.Settle(pipe.Exec(ctx)) // the loop checks each reply's error
	for i, reply := range replies {
		err := reply.Err()
		switch {
		case err == nil:
		case !rediserr.IsReply(err), rediserr.IsShutOut(err):
			return nil, err
		case slices.Contains(clusterCalls, calls[i]) && rediserr.IsUnknownCommand(err): // Redis Enterprise has no ASKING
		case rediserr.ReasonOf(err) == rediserr.ReasonDenied, isDeniedExec(err):
			missing = append(missing, calls[i].command())
		}
	}
	slices.Sort(missing)
	return slices.Compact(missing), nil
}

// isDeniedExec reports whether err denies EXEC. Redis wraps that denial in an EXECABORT.
func isDeniedExec(err error) bool {
	return redis.IsExecAbortError(err) && strings.Contains(err.Error(), "NOPERM")
}

// addCommands adds the finding about missing commands. It is only a warning if workers can run without all of them.
func addCommands(d *doctorCommand, name string, missing, missingForUpgrade []string) {
	const complete = "the user may call all commands that the plugin uses"
	lacksRequired := slices.ContainsFunc(missing, func(command string) bool { return effectOfMissing(command) == "" })
	grant := func(commands []string) string { return "grant +" + strings.Join(commands, " +") + " (docs/acl.md)" }
	switch {
	case lacksRequired:
		d.add(statusFail, name, "commands", "commands that the plugin needs are denied to the user, or Redis does not have them; %s", grant(missing))
	case len(missing) > 0:
		var effects []string
		for _, command := range missing {
			effects = append(effects, effectOfMissing(command))
		}
		d.add(statusWarn, name, "commands", "an optional command is denied, so %s; %s", strings.Join(slices.Compact(effects), ", and "), grant(missing))
	case len(missingForUpgrade) > 0:
		d.add(statusOK, name, "commands", "%s; before a program upgrades bsm/redislock to 0.10, %s", complete, grant(missingForUpgrade))
	default:
		d.add(statusOK, name, "commands", complete)
	}
}

// effectOfMissing returns what does not work without an optional command, or "" if the command is required.
func effectOfMissing(command string) string {
	switch {
	case strings.HasPrefix(command, "client|"):
		return "temporal-redis locks cannot count waiters"
	case slices.ContainsFunc(cleanupCalls, func(c call) bool { return c.command() == command }):
		return "workers cannot clean up status events when Redis gets full"
	}
	return ""
}
