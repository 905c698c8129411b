package notifier

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// entryBytes estimates the memory that an event takes in Redis, without its Data and Reason.
const entryBytes = 500

// floodShare is the share of the limit that a process may write without waiting, after an evicting Redis has
// become nearly full for the first time. See isFlooding.
const floodShare = 0.01

// errNearlyFull is why new events wait.
var errNearlyFull = &rediserr.Error{
	Op: "notifier: publish", Family: family, Class: rediserr.Unavailable,
	Err: errors.New("its memory is nearly full, and the rest is kept for locks and configs; temporal-redis doctor shows what takes it"),
}

// memoryGuard keeps a publisher's events from filling Redis. It owns the reclaimers, and tells the senders when to wait
// for a round. It is safe for concurrent use.
type memoryGuard struct {
	log     *eventLog
	tel     *telemetry.Telemetry
	monitor *memory.Monitor

	// These fields have the values of the constants with the same names. Tests lower them.
	sampleSize  int
	readingTime time.Duration
	maxSpike    time.Duration

	reclaimers    sync.Map // *reclaimer by *memory.Master
	lossWarning   sync.Once
	deniedWarning sync.Once
}

func newMemoryGuard(s sink, tel *telemetry.Telemetry) *memoryGuard {
	log, isRedis := s.(*eventLog)
	if !isRedis {
		log = new(eventLog)
	}
	g := &memoryGuard{log: log, tel: tel, sampleSize: sampleSize, readingTime: readingTime, maxSpike: maxSpike}
	g.monitor = memory.NewMonitor(log.client, tel, g.tend)
	if !isRedis {
		g.monitor.Stop()
	}
	return g
}

func (g *memoryGuard) tend(ctx context.Context, master *memory.Master) {
	r := newReclaimer(g, master)
	g.reclaimers.Store(master, r)
	defer g.reclaimers.Delete(master)
	r.run(ctx)
}

// admission is what a master accepts at present.
type admission struct {
	wait         bool // no event may be sent now
	hopeless     bool // no round will make room, so a caller that waits should give up
	dropProgress bool // the rounds cannot free enough memory, so progress events are dropped
	trip         room // what one round trip may carry, or zero if the memory has no limit
}

// admit returns what the master with this address accepts. If a round may make room, admit waits for
// the room, but no longer than patience.
func (g *memoryGuard) admit(ctx context.Context, address string, patience time.Duration) admission {
	master := g.monitor.Master(address)
	if master == nil {
		return admission{}
	}
	a := g.admissionAt(master, master.Current(ctx))
	deadline := time.Now().Add(patience)
	var retry backoff.Backoff
	for a.wait {
		a = g.admissionAt(master, master.Read(ctx))
		if !a.wait || a.hopeless || time.Now().After(deadline) || retry.Wait(ctx) != nil {
			break
		}
	}
	return a
}

func (g *memoryGuard) admissionAt(master *memory.Master, usage memory.Usage) admission {
	isForwarded := master.Address != "" && !g.log.sharded
	a := admission{trip: roomAt(usage, isForwarded)}
	if usage.Share() < memory.HoldFrom {
		return a
	}
	last := g.lastRound(master)
	// Only a round can tell whether Redis is a cache, and the first round in a large cache takes long. A process that has
	// written almost nothing does not wait for that round.
	isNewcomer := last.at.IsZero() && master.Written() < usage.Bytes(tripShare)
	mayBeCache := usage.Evicts && (last.IsCache || isNewcomer)
	a.wait = !last.denied && (!mayBeCache || g.isFlooding(master, usage))
	a.dropProgress = last.Stuck
	a.hopeless = last.Stuck && !last.Pending
	return a
}

// isFlooding reports whether the process has written floodShare to a master that has only just reached memory.HoldFrom.
// Such a master looks like a cache, but may be full of another namespace's fresh logs, which that namespace deletes after
// readingTime. If this process wrote its sparedShare before then, Redis would evict locks and configs, so new events wait.
// A Redis that has been at its limit before is probably a real cache, in which waiting would only delay events.
func (g *memoryGuard) isFlooding(master *memory.Master, usage memory.Usage) bool {
	filledAt, written := master.Filled()
	return usage.Peak < usage.Limit && time.Since(filledAt) < 2*g.readingTime && written >= usage.Bytes(floodShare)
}

// lastRound returns the last known result for a master, or an empty one.
func (g *memoryGuard) lastRound(master *memory.Master) *roundResult {
	value, _ := g.reclaimers.Load(master)
	if r, hasStarted := value.(*reclaimer); hasStarted {
		return r.last.Load()
	}
	return new(roundResult)
}

// wrote adds the size of batches to the bytes that this process has written to the master with this address.
func (g *memoryGuard) wrote(address string, batches []*batch) {
	bytes := 0
	for _, b := range batches {
		for _, e := range b.entries {
			bytes += entryBytes + len(e.Data) + len(e.Reason)
		}
	}
	if master := g.monitor.Master(address); master != nil {
		master.Wrote(bytes)
	}
}

// count records in the metrics what a round has done to one log, and logs a warning for the first loss of events.
func (g *memoryGuard) count(action string, log logInfo) {
	g.tel.Metrics.LogsReclaimed.WithLabelValues(action).Inc()
	switch {
	case action == telemetry.LogPacked, action == telemetry.LogPruned:
		return
	case action == telemetry.LogDeleted && log.hasFailed():
		g.tel.Metrics.LogsLost.WithLabelValues(telemetry.LogOfFailed).Inc()
	case action == telemetry.LogDeleted && !log.hasEnded():
		g.tel.Metrics.LogsLost.WithLabelValues(telemetry.LogOfRunning).Inc()
	}
	g.lossWarning.Do(func() {
		g.tel.Log.Warn("Redis is nearly full, so old status events are dropped; temporal-redis doctor shows what takes the memory",
			"op", "memory", "family", family)
	})
}

func (g *memoryGuard) warnDenied(err error) {
	g.deniedWarning.Do(func() {
		g.tel.Log.Warn("status events cannot be packed or deleted, so they can fill Redis; see docs/acl.md",
			"op", "memory", "family", family, "error", rediserr.Text(err))
	})
}
