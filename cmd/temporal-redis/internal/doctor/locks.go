package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func lockMasterName(i int) string { return fmt.Sprintf("lock-%d", i+1) }

// checkLockMasters checks the servers of REDIS_LOCK_URLS.
func checkLockMasters(ctx context.Context, d *doctorCommand, masters []*redisstate.Conn, space keys.Space) {
	byRunID := make(map[string]string) // maps a server's run_id to the first lock master that reported it
	for i, conn := range masters {
		name := lockMasterName(i)
		report, _ := checkDeployment(ctx, d, name, conn, space, lockCalls)
		for _, node := range report.Nodes {
			if node.RunID == "" { // the server did not report its run_id
				continue
			}
			if other, twice := byRunID[node.RunID]; twice {
				d.add(statusFail, name, "independence", "this is the same server as %s, so it would have two votes; list independent servers in %s",
					other, cli.LockURLsVariable)
				continue
			}
			byRunID[node.RunID] = name
			d.add(statusOK, name, "independence", "not the same server as any lock master listed before it")
		}
	}
}

// checkQuarantine warns of lock masters that are in quarantine, the period after a restart in which a master grants no
// locks. It reports whether a majority grants locks.
func checkQuarantine(ctx context.Context, d *doctorCommand, plugin *worker.Plugin) (grantsLocks bool) {
	locks, err := plugin.Locks(ctx)
	if err != nil {
		return false // checkRedis has reported the error
	}
	waits, err := locks.GrantsIn(ctx)
	if err != nil {
		return false // checkDeployment has reported the masters that do not respond
	}
	restarted := 0
	for _, wait := range waits {
		if wait > 0 {
			restarted++
		}
	}
	grantsLocks = restarted <= len(waits)/2
	effect := "the other masters grant locks until then"
	if !grantsLocks {
		effect = "activities wait for their locks until a majority grants them"
	}
	for i, wait := range waits {
		if wait > 0 {
			d.add(statusWarn, lockMasterName(i), "restart", "restarted; grants locks in %.0f s; %s; restart lock masters one at a time, 30 s apart",
				max(wait, time.Second).Seconds(), effect)
		}
	}
	return grantsLocks
}
