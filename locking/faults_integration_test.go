//go:build integration

package locking

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// masterFault is a temporary fault of one master.
type masterFault struct {
	begin    func(st *stressTest, random *rand.Rand, master int) (end func())
	duration time.Duration // the longest time from begin to end
	// affected returns the number of connections or replies that it affected. It is nil for faults that always
	// affect some.
	affected func(faultproxy.Counts) int
}

// faultsPerMaster is the number of faults in one stress test for each master that has one at a time.
const faultsPerMaster = 4

// injectFaults repeatedly injects a fault into so many masters at the same time.
func (st *stressTest) injectFaults(fault masterFault, atOnce int) {
	var all sync.WaitGroup
	for first := range atOnce {
		all.Go(func() {
			random := rand.New(rand.NewPCG(*seed, uint64(first)))
			var masters []int // each goroutine has its own, so that never more of them have faults
			for master := first; master < len(st.masters); master += atOnce {
				masters = append(masters, master)
			}
			for range faultsPerMaster {
				master := masters[random.IntN(len(masters))]
				end := fault.begin(st, random, master)
				pauseRandomly(random, fault.duration)
				end()
				pauseRandomly(random, stressTTL/4)
			}
		})
	}
	all.Wait()
}

// pauseRandomly waits for between a quarter of atMost and atMost.
func pauseRandomly(random *rand.Rand, atMost time.Duration) {
	<-time.After(atMost/4 + time.Duration(random.Int64N(int64(atMost*3/4)+1)))
}

// repeated begins a fault that happens many times in a row.
func repeated(do func(st *stressTest, master int)) func(*stressTest, *rand.Rand, int) func() {
	return func(st *stressTest, random *rand.Rand, master int) func() {
		for range 20 {
			do(st, master)
			pauseRandomly(random, 40*time.Millisecond)
		}
		return func() {}
	}
}

// harmlessFaults end no lease, so their tests are quick.
var harmlessFaults = map[string]masterFault{
	"loses its scripts": {begin: repeated(func(st *stressTest, master int) { st.control(master, "script", "flush") })},
	"loses connections": {begin: repeated(func(st *stressTest, master int) { st.proxies[master].Reset() })},
	"loses wake-ups and the last grant": {begin: repeated(func(st *stressTest, master int) {
		st.control(master, "del", "temporal-redis:lockq:{r}", "temporal-redis:lockgrant:{r}")
	})},
}

// masterFaults may end leases.
var masterFaults = map[string]masterFault{
	"is killed": {
		begin: func(st *stressTest, _ *rand.Rand, master int) func() {
			st.masters[master].Kill()
			return func() { st.masters[master].MustRestart(st.t) }
		},
		duration: stressTTL / 2,
		affected: func(n faultproxy.Counts) int { return n.Refused },
	},
	"is stopped": {
		begin: func(st *stressTest, _ *rand.Rand, master int) func() {
			st.check(st.masters[master].Pause())
			return func() { st.check(st.masters[master].Resume()) }
		},
		duration: 2 * stressTTL,
	},
	"is unreachable without an error": {
		begin: func(st *stressTest, random *rand.Rand, master int) func() {
			directions := []faultproxy.Direction{faultproxy.Both, faultproxy.ToClient, faultproxy.ToServer}
			st.proxies[master].BlackHole(directions[random.IntN(len(directions))])
			return st.proxies[master].Heal
		},
		duration: 2 * stressTTL,
		affected: func(n faultproxy.Counts) int { return n.Swallowed },
	},
	"loses replies": {
		begin:    repeated(func(st *stressTest, master int) { st.proxies[master].LoseReplies() }),
		affected: func(n faultproxy.Counts) int { return n.RepliesLost },
	},
	"is slow": {
		begin: func(st *stressTest, random *rand.Rand, master int) func() {
			st.proxies[master].Delay(time.Duration(random.Int64N(int64(stressTTL / 4))))
			return st.proxies[master].Heal
		},
		duration: stressTTL,
	},
	"rejects writes": {
		begin: func(st *stressTest, random *rand.Rand, master int) func() {
			faults := writeFaults(st.t)
			fault := faults[random.IntN(len(faults))]
			st.control(master, fault.begin...)
			return func() { st.control(master, fault.end...) }
		},
		duration: 2 * stressTTL,
	},
}

// writeFault is a pair of commands: a master rejects writes from the first to the second.
type writeFault struct{ begin, end []any }

func writeFaults(t *testing.T) []writeFault {
	t.Helper()
	return []writeFault{
		{begin: []any{"config", "set", "maxmemory", "1"}, end: []any{"config", "set", "maxmemory", "0"}},
		{begin: []any{"replicaof", "127.0.0.1", deadPort(t)}, end: []any{"replicaof", "no", "one"}},
		{begin: []any{"config", "set", "min-replicas-to-write", "1"}, end: []any{"config", "set", "min-replicas-to-write", "0"}},
	}
}

// control runs a command on a master, past its proxy.
func (st *stressTest) control(master int, command ...any) {
	st.check(st.controls[master].Do(context.Background(), command...).Err())
}

// check fails the test if there is an error. Unlike must, any goroutine may call it.
func (st *stressTest) check(err error) {
	if err != nil {
		st.t.Error(err)
	}
}
