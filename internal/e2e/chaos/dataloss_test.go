//go:build integration && chaos

package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// dataLoss records when a fault has lost data, and what the server had just before.
type dataLoss struct {
	lostAt         atomic.Pointer[time.Time]
	resumedAt      atomic.Pointer[time.Time] // when a frozen master resumed
	releasedHolds  sync.Map                  // by token
	storedPayloads sync.Map                  // by id
}

// losesData reports whether the data servers lose writes that they have acknowledged.
func (r *round) losesData() bool { return r.suffers("flush", "rollback", "frozen-master", "empty") }

// losesLockMasterData reports the same for one of the three lock masters.
func (r *round) losesLockMasterData() bool { return r.suffers("lock-rollback", "lock-empty") }

func (r *round) noteDataLoss() {
	logger.Info("FAULT loses data")
	r.lostAt.Store(new(time.Now()))
}

// killAndErase kills servers, and deletes their files.
func (r *round) killAndErase(servers ...*server) (repair func()) {
	var files []string
	for _, s := range servers {
		files = slices.Concat(files, s.files("appendonlydir"), s.files("*.rdb"))
	}
	sleep(r.lag)
	r.noteDataLoss()
	repair = kill(servers...)
	each(files, func(file string) { check(os.RemoveAll(file)) })
	return repair
}

// killAndTruncate kills a server as if its last writes had not reached the disk.
func (r *round) killAndTruncate(s *server) (repair func()) {
	file := s.files("appendonlydir/*.incr.aof")[0]
	size := must(os.Stat(file)).Size()
	r.collectWritesToLose(s)
	repair = kill(s)
	check(os.Truncate(file, size))
	return repair
}

// promoteLaggingReplica disconnects the master's replicas, stops the master a few seconds later, and waits until a replica has
// taken over.
func (r *round) promoteLaggingReplica(stop func(...*server) (repair func())) (repair func()) {
	followsMaster := func(s *server) bool { return s != r.master && s.reports(fmt.Sprint("master_port:", r.master.Port())) }
	replicas := slices.DeleteFunc(slices.Clone(r.dataServers), func(s *server) bool { return !followsMaster(s) })
	r.master.do("config", "set", "min-replicas-to-write", 0) // the setting tolerates a lag of 10 s, but not a closed link
	reconnect := configure("masterauth", "wrong", replicas...)
	r.master.do("client", "kill", "type", "replica")

	r.collectWritesToLose(r.master)
	repair = stop(r.master)
	reconnect()
	await("the failover", func() bool { return !slices.ContainsFunc(replicas, followsMaster) })
	return repair
}

// tokenBytes is the length of the token at the start of a stored lock.
const tokenBytes = 22

// collectWritesToLose lets a server accept writes for the round's lag. It then pauses them, and records the server's releases and
// payloads. The pause is over before a frozen server resumes.
func (r *round) collectWritesToLose(s *server) {
	sleep(r.lag)
	s.do("client", "pause", 5000, "write")
	s.eachKey("*:hold:{*", func(conn *redis.Conn, key string) {
		if hold, hasEnded := strings.CutPrefix(conn.Get(bg, key).Val(), "ended:"); hasEnded && hold != "" {
			r.releasedHolds.Store(hold[:tokenBytes], true)
		}
	})
	s.eachKey("*:payloads:config:*", func(_ *redis.Conn, key string) {
		_, id, _ := strings.Cut(key, ":payloads:config:")
		r.storedPayloads.Store(id, true)
	})
	r.noteDataLoss()
}

func (s *server) files(pattern string) []string {
	dir := must(s.admin.ConfigGet(bg, "dir").Result())["dir"]
	return must(filepath.Glob(filepath.Join(dir, pattern)))
}
