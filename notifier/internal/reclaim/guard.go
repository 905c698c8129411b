package reclaim

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

const family = "events"

// EntryBytes estimates the memory that an event takes in Redis, without its Data and Reason.
const EntryBytes = 500

// floodShare is the share of the limit that a process may write without waiting, after an evicting Redis has
// become nearly full for the first time. See isFlooding.
const floodShare = 0.01

// ErrNearlyFull reports that new events have to wait, because Redis is nearly full.
var ErrNearlyFull = &rediserr.Error{
	Op: "notifier: publish", Family: family, Class: rediserr.Unavailable,
	Err: errors.New("its memory is nearly full, and the rest is kept for locks and configs; temporal-redis doctor shows what takes it"),
}

// Guard keeps a publisher's events from filling Redis. It runs one reclaimer for each master, which frees memory in
// cleanup rounds: passes over the stored event logs that compress, shorten or delete them. While a master is nearly
// full, Guard makes the publisher wait for such a round before it sends more events. It is safe for concurrent use.
type Guard struct {
	// Monitor reads the memory of the masters. Stopping it stops the cleanup.
	Monitor *memory.Monitor

	redis Redis
	tel   *telemetry.Telemetry

	// These fields have the values of the constants with the same names. Tests lower them.
	sampleSize  int
	readingTime time.Duration
	maxSpike    time.Duration

	reclaimers    sync.Map // *reclaimer by *memory.Master
	lossWarning   sync.Once
	deniedWarning sync.Once
}

// Redis describes the Redis deployment and the keys in which the events are stored.
type Redis struct {
	Client  redis.UniversalClient
	Space   keys.Space
	Sharded bool // events use sharded pub/sub, so a master does not forward them to the other nodes
	LogsOn  func(master redis.UniversalClient) Logs
}

// NewGuard returns a guard for the events in r. Without a client, it admits everything.
func NewGuard(r Redis, tel *telemetry.Telemetry) *Guard {
	g := &Guard{redis: r, tel: tel, sampleSize: sampleSize, readingTime: readingTime, maxSpike: maxSpike}
	g.Monitor = memory.NewMonitor(r.Client, tel, g.tend)
	if r.Client == nil {
		g.Monitor.Stop()
	}
	return g
}

func (g *Guard) tend(ctx context.Context, master *memory.Master) {
	r := newReclaimer(g, master)
	g.reclaimers.Store(master, r)
	defer g.reclaimers.Delete(master)
	r.run(ctx)
}

// Admission says whether a publisher may send events to a master now, and how many.
type Admission struct {
	Wait         bool // no event may be sent now
	hopeless     bool // no cleanup round will free enough memory, so Admit stops waiting
	DropProgress bool // the rounds cannot free enough memory, so progress events are dropped
	Trip         Room // the size limit of one round trip; zero if Redis has no memory limit
}

// Admit decides whether events may be sent to the master with this address. If the master is nearly full and a cleanup
// round may free memory, Admit waits for that, but no longer than patience.
func (g *Guard) Admit(ctx context.Context, address string, patience time.Duration) Admission {
	master := g.Monitor.Master(address)
	if master == nil {
		return Admission{}
	}
	a := g.admissionAt(master, master.Current(ctx))
	deadline := time.Now().Add(patience)
	var retry backoff.Backoff
	for a.Wait {
		a = g.admissionAt(master, master.Read(ctx))
		if !a.Wait || a.hopeless || time.Now().After(deadline) || retry.Wait(ctx) != nil {
			break
		}
	}
	return a
}

func (g *Guard) admissionAt(master *memory.Master, usage memory.Usage) Admission {
	isForwarded := master.Address != "" && !g.redis.Sharded
	a := Admission{Trip: roomAt(usage, isForwarded)}
	if usage.Share() < memory.HoldFrom {
		return a
	}
	last := g.lastRound(master)
	// Only a round can tell whether Redis is a cache, and the first round in a large cache takes long. A process that has
	// written almost nothing does not wait for that round.
	isNewcomer := last.at.IsZero() && master.Written() < usage.Bytes(tripShare)
	mayBeCache := usage.Evicts && (last.IsCache || isNewcomer)
	a.Wait = !last.denied && (!mayBeCache || g.isFlooding(master, usage))
	a.DropProgress = last.Stuck
	a.hopeless = last.Stuck && !last.Pending
	return a
}

// isFlooding reports whether the process has written floodShare to a master that has only just reached memory.HoldFrom.
// Such a master looks like a cache, but may be full of another namespace's fresh logs, which that namespace deletes after
// readingTime. If this process wrote its sparedShare before then, Redis would evict locks and configs, so new events wait.
// A Redis that has been at its limit before is probably a real cache, in which waiting would only delay events.
func (g *Guard) isFlooding(master *memory.Master, usage memory.Usage) bool {
	filledAt, written := master.Filled()
	return usage.Peak < usage.Limit && time.Since(filledAt) < 2*g.readingTime && written >= usage.Bytes(floodShare)
}

// lastRound returns the result of the last known cleanup round on a master, or an empty result.
func (g *Guard) lastRound(master *memory.Master) *roundResult {
	value, _ := g.reclaimers.Load(master)
	if r, hasStarted := value.(*reclaimer); hasStarted {
		return r.last.Load()
	}
	return new(roundResult)
}

// Wrote adds to the bytes that this process has written to the master with this address.
func (g *Guard) Wrote(address string, bytes int) {
	if master := g.Monitor.Master(address); master != nil {
		master.Wrote(bytes)
	}
}

// count records in the metrics what a round has done to one log, and logs a warning for the first loss of events.
func (g *Guard) count(action string, log Log) {
	g.tel.Metrics.LogsReclaimed.WithLabelValues(action).Inc()
	switch {
	case action == telemetry.LogPacked, action == telemetry.LogPruned:
		return
	case action == telemetry.LogDeleted && log.Failed:
		g.tel.Metrics.LogsLost.WithLabelValues(telemetry.LogOfFailed).Inc()
	case action == telemetry.LogDeleted && !log.Ended:
		g.tel.Metrics.LogsLost.WithLabelValues(telemetry.LogOfRunning).Inc()
	}
	g.lossWarning.Do(func() {
		g.tel.Log.Warn("Redis is nearly full, so old status events are dropped; temporal-redis doctor shows what takes the memory",
			"op", "memory", "family", family)
	})
}

func (g *Guard) warnDenied(err error) {
	g.deniedWarning.Do(func() {
		g.tel.Log.Warn("status events cannot be packed or deleted, so they can fill Redis; see docs/acl.md",
			"op", "memory", "family", family, "error", rediserr.Text(err))
	})
}
