//go:build integration && chaos

package chaos

import (
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// checkLeases looks for a lock or permit that an idle worker keeps renewing.
func (a *app) checkLeases() {
	servers := a.masters()
	if a.on("masters") {
		servers = a.lockMasters[2:] // the only one that has seen every release
	}
	var left []string
	isFree := func() bool {
		left = nil
		for _, s := range servers {
			for key := range s.ttls("temporal-redis:" + a.name + ":l*") {
				if isLease(key) {
					left = append(left, key)
				}
			}
		}
		return len(left) == 0
	}
	if !within(time.Minute, isFree) {
		report("leftover lease", a, "still held a minute after the last workflow: %v", left)
	}
}

// checkKeys looks for keys without a TTL, and for locks and permits that would outlast a lease.
func (r *round) checkKeys() {
	copies := map[string]int{}
	for _, s := range append(r.masters(), r.lockMasters...) {
		for key, ttl := range s.ttls("*") {
			if ttl == -1 {
				report("leftover key", r, "%s has no TTL", key)
			}
			if ttl > time.Minute && isLease(key) {
				copies[key]++
				if copies[key] > 1 || !slices.Contains(r.lockMasters, s) { // one lock master may miss a release
					report("leftover hold", r, "%s is left for %v", key, ttl)
				}
			}
		}
	}
}

func isLease(key string) bool {
	return strings.Contains(key, ":lock:{") || strings.Contains(key, ":limit:{")
}

// ttls returns the TTLs of the matching keys.
func (s *server) ttls(pattern string) map[string]time.Duration {
	ttls := map[string]time.Duration{}
	s.eachKey(pattern, func(conn *redis.Conn, key string) { ttls[key] = must(conn.PTTL(bg, key).Result()) })
	return ttls
}

// checkGoroutines looks for goroutines of the plugins and their Redis clients, after all are closed.
func (r *round) checkGoroutines() {
	isHarmless := func(stack string) bool {
		isCachedWorkflow := strings.Contains(stack, "coroutineState")
		isOfPlugin := strings.Contains(strings.ReplaceAll(stack, "temporal-redis/internal/e2e", ""), "compozy/temporal-redis")
		isOfClient := strings.Contains(stack, "redis/go-redis") && r.deployment != "sentinel" // a program's failover client can leak
		return isCachedWorkflow || !isOfPlugin && !isOfClient
	}
	var left []string
	haveEnded := func() bool {
		left = slices.DeleteFunc(strings.Split(stacks(), "\n\n"), isHarmless)
		return len(left) == 0
	}
	if !within(15*time.Second, haveEnded) {
		report("leftover goroutine", r, "%d are left after Close, such as %s", len(left), left[0])
	}
}
