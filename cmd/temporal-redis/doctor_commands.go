package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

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
func (d *doctorCommand) checkCommands(ctx context.Context, name string, client *redis.Client, key, commands string) {
	writeErr := client.Set(ctx, key, "", time.Second).Err()
	readErr := client.Get(ctx, key).Err()
	if rediserr.IsKeyDenied(writeErr) || rediserr.IsKeyDenied(readErr) {
		d.add(statusFail, name, "commands", "the user may not use the key %s; grant all keys of the namespace", key)
		return
	}

	missing, err := missingCommands(ctx, client, key, commands)
	if err != nil {
		d.addFailedRequest(name, "commands", err)
		return
	}
	d.addCommands(name, missing)

	if remedy := writeRemedies[rediserr.ReasonOf(writeErr)]; remedy != "" {
		d.add(statusFail, name, "writes", "%s; %s", rediserr.Text(writeErr), remedy)
	}
}

// missingCommands returns, sorted, the commands that the user may not call on a key, or that Redis does not have.
func missingCommands(ctx context.Context, client *redis.Client, key, commands string) ([]string, error) {
	missing, err := client.Eval(ctx, missingScript, nil, strings.Fields(key+" "+commands)).StringSlice()
	if err != nil && rediserr.Classify(ctx, err) == rediserr.Denied {
		return []string{"eval"}, nil // without it, the others are unknown
	}
	slices.Sort(missing)
	return missing, err
}

// addCommands adds the finding about missing commands. Workers can do without those of CLIENT.
func (d *doctorCommand) addCommands(name string, missing []string) {
	lacksRequired := slices.ContainsFunc(missing, func(command string) bool { return !strings.HasPrefix(command, "client|") })
	grant := "+" + strings.Join(missing, " +")
	switch {
	case lacksRequired:
		d.add(statusFail, name, "commands", "the user may not call all commands that the plugin needs, or Redis does not have them; "+
			"grant %s (docs/acl.md)", grant)
	case len(missing) > 0:
		d.add(statusWarn, name, "commands", "temporal-redis locks cannot count waiters, as a command is missing; grant %s (docs/acl.md)", grant)
	default:
		d.add(statusOK, name, "commands", "the user may call all commands that the plugin uses")
	}
}
