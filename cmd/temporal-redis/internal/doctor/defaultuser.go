package doctor

import (
	"context"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// replayedCalls are the kinds of writes that the plugin's scripts and transactions leave in the append-only file.
var replayedCalls = []call{
	"set KEY 1", "del KEY", "pexpireat KEY 1", "incrby KEY 1", "hset KEY f 1", "hincrby KEY f 1", "hdel KEY f",
	"rpush KEY 1", "ltrim KEY 0 0", "zadd KEY 1 m", "zrem KEY m",
}

// checkDefaultUser checks the permissions of the ACL user "default". Some servers load the append-only file as that
// user, even if it is disabled, and silently drop the transactions that it is not allowed to run.
func checkDefaultUser(ctx context.Context, d *doctorCommand, master checkedMaster) {
	info := master.client.InfoMap(ctx, "persistence")
	mayHaveFile := info.Item("Persistence", "aof_enabled") == "1" || rediserr.ReasonOf(info.Err()) == rediserr.ReasonDenied
	if !mayHaveFile {
		return
	}
	replies, checked := dryRunAsDefault(ctx, master)
	switch {
	case !checked:
		d.noteForAdministrator(`whether the permissions of the ACL user "default" would make a restart lose writes`, "+acl|dryrun")
	case slices.ContainsFunc(replies, func(reply *redis.StringCmd) bool { return reply.Val() != "OK" }):
		d.add(statusWarn, master.name, "users", `the ACL user "default" is not allowed to write the plugin's keys; `+
			"some Redis versions load the append-only file as that user, and so lose the writes of scripts and transactions at a restart; "+
			"on all servers, use the rule: user default off ~* &* +@all (docs/acl.md)")
	default:
		d.add(statusOK, master.name, "users", `the ACL user "default" has the permissions to load the append-only file`)
	}
}

// dryRunAsDefault runs ACL DRYRUN as the user "default" for each of replayedCalls. Each reply is "OK", or the reason
// for the denial. checked is false if doctor could not run ACL DRYRUN.
func dryRunAsDefault(ctx context.Context, master checkedMaster) (replies []*redis.StringCmd, checked bool) {
	// Check the permission with a script first, because the workers' Redis user is normally denied the ACL command. A
	// denied call would add an entry to ACL LOG, which may trigger an operator's alert.
	const mayDryRun = "return redis.acl_check_cmd('acl', 'dryrun', 'default', 'ping')"
	if allowed, _ := master.client.Eval(ctx, mayDryRun, nil).Bool(); !allowed {
		return nil, false
	}
	pipe := master.client.Pipeline()
	for _, c := range replayedCalls {
		replies = append(replies, pipe.ACLDryRun(ctx, "default", c.arguments(master.key)...))
	}
	_, err := rediserr.Settle(pipe.Exec(ctx))
	return replies, err == nil
}
