package uses

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/time/rate"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

const (
	// linger is how long a change waits for others that can share its round trip.
	linger = 50 * time.Millisecond
	// maxUnsent bounds the changes that wait for Redis in an outage, to about 30 MB. Further ones are dropped.
	maxUnsent = 100_000
	// maxRecent and maxRecentAge bound the changes that are remembered, so that repeating one costs no command.
	maxRecent    = 10_000
	maxRecentAge = 10 * time.Second
	// deleteAfter is the time from a run's end to the deletion of its record. Other workers may still be writing to it.
	deleteAfter = 2 * time.Second
)

// Recorder writes uses to their records in the background, in batches, and retries in an outage. Only Flush and Wait
// block, so workflow code may call the other methods. It is safe for concurrent use.
type Recorder struct {
	Records
	extend  func(context.Context, []Use) error
	log     *slog.Logger
	warning rate.Sometimes

	ctx     context.Context // canceled by Stop
	stop    context.CancelFunc
	running sync.WaitGroup
	turn    chan struct{} // holds a value during a write, so that Flush waits for the changes that are in flight

	mu          sync.Mutex
	unsent      map[change]struct{}
	recent      map[change]struct{} // the changes that were added to unsent since recentSince
	recentSince time.Time
	ended       []ending // oldest first
	isRunning   bool
	hasDropped  bool // a change has not fit into unsent
}

// change adds a member to the record of a run. Without a run, it extends the value that use names. Without a use, it
// marks the run as reset.
type change struct {
	run Run
	use Use
}

type ending struct {
	run Run
	at  time.Time
}

// NewRecorder returns a Recorder. extend gives values their whole TTL again.
func NewRecorder(records Records, extend func(context.Context, []Use) error, log *slog.Logger) *Recorder {
	r := &Recorder{
		Records: records, extend: extend, log: log, warning: rate.Sometimes{Interval: 10 * time.Minute},
		turn: make(chan struct{}, 1), unsent: make(map[change]struct{}),
	}
	r.ctx, r.stop = context.WithCancel(telemetry.OfPlugin(context.Background()))
	return r
}

// Used records a value that a run has read or stored. It ignores the zero Run.
func (r *Recorder) Used(run Run, u Use) {
	if run.Workflow != "" {
		r.add(change{run, u})
	}
}

// Received records a value whose reference a run has received, and extends the value, which might otherwise expire before
// the next sweep. For the zero Run, it only extends the value.
func (r *Recorder) Received(run Run, u Use) {
	if u.IsValid() {
		r.Used(run, u)
		r.add(change{use: u})
	}
}

// WasReset records that a run needs all that its workflow id has used. Temporal lists such a run with the time of the reset
// as its start, although its history is older.
func (r *Recorder) WasReset(run Run) { r.add(change{run: run}) }

// Ended deletes the record of a run without a successor. The records of a day's short workflows could fill Redis.
func (r *Recorder) Ended(run Run) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.ended) < maxUnsent {
		r.ended = append(r.ended, ending{run, time.Now()})
	}
	r.start()
}

// Flush tries once to write all changes. Those that fail because of an outage are retried in the background.
func (r *Recorder) Flush(ctx context.Context) error {
	return r.write(telemetry.OfPlugin(ctx), time.Now())
}

// Stop ends the writes in the background, and so drops the changes that are not written yet.
func (r *Recorder) Stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop()
}

// Wait waits for the goroutine of a stopped Recorder.
func (r *Recorder) Wait() { r.running.Wait() }

func (r *Recorder) add(c change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.recent) >= maxRecent || time.Since(r.recentSince) >= min(maxRecentAge, r.TTL/16) {
		r.recent, r.recentSince = make(map[change]struct{}), time.Now()
	}
	if _, isKnown := r.recent[c]; isKnown {
		return
	}
	if len(r.unsent) >= maxUnsent {
		r.hasDropped = true
		return
	}
	for _, text := range []*string{&c.run.Workflow, &c.run.ID, &c.use.ConfigID, &c.use.Digest, &c.use.Key} {
		*text = strings.Clone(*text)
	}
	r.recent[c], r.unsent[c] = struct{}{}, struct{}{}
	r.start()
}

// start starts run, unless it is running. The caller holds mu.
func (r *Recorder) start() {
	if !r.isRunning && r.ctx.Err() == nil {
		r.isRunning = true
		r.running.Go(r.run)
	}
}

// run writes changes until there are none.
func (r *Recorder) run() {
	var retry backoff.Backoff
	for backoff.Sleep(r.ctx, linger) {
		if err := r.write(r.ctx, time.Now().Add(-deleteAfter)); err != nil {
			_ = retry.Wait(r.ctx) // the loop checks the context
		} else {
			retry.Failures = 0
		}
		if r.stopIfIdle() {
			return
		}
	}
}

func (r *Recorder) stopIfIdle() (stopped bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isRunning = len(r.unsent)+len(r.ended) > 0
	return !r.isRunning
}

// write sends the changes, and then deletes the records of the runs that have ended by the given time. It stops at the
// first round trip that fails.
func (r *Recorder) write(ctx context.Context, endedBy time.Time) error {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for left := r.countUnsent(); left > 0; left -= maxPerCommand {
		failed, err := r.writePart(ctx, r.takeChanges())
		if err == nil {
			continue
		}
		if ctx.Err() != nil || rediserr.MayBeTransient(err) {
			r.putBack(failed)
		}
		if ctx.Err() == nil && !errors.Is(err, rediserr.ErrUnavailable) { // the health monitor reports outages
			r.warn(err.Error())
		}
		return err
	}
	for part := range slices.Chunk(r.takeEnded(endedBy), maxPerCommand) {
		if r.delete(ctx, part) != nil {
			break // the records expire instead
		}
	}
	return nil
}

// countUnsent returns the length of the queue, and warns if a change has not fit into it.
func (r *Recorder) countUnsent() int {
	r.mu.Lock()
	n, hasDropped := len(r.unsent), r.hasDropped
	r.hasDropped = false
	r.mu.Unlock()
	if hasDropped {
		r.warn("too many uses wait for Redis")
	}
	return n
}

// takeChanges removes the changes for one round trip from the queue. It takes no more, because workflow code waits for mu.
func (r *Recorder) takeChanges() (changes []change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c := range r.unsent {
		if len(changes) == maxPerCommand {
			return changes
		}
		changes = append(changes, c)
		delete(r.unsent, c)
	}
	r.unsent = make(map[change]struct{}) // a map does not shrink
	return changes
}

// takeEnded removes the runs that have ended by the given time from their queue.
func (r *Recorder) takeEnded(endedBy time.Time) (ended []Run) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.ended) > 0 && !r.ended[0].at.After(endedBy) {
		ended, r.ended = append(ended, r.ended[0].run), r.ended[1:]
	}
	return ended
}

func (r *Recorder) putBack(changes []change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range changes {
		r.unsent[c] = struct{}{}
	}
	r.start()
}

// writePart sends changes, and returns those that have failed. On a Cluster, these may be only the changes for one master.
func (r *Recorder) writePart(ctx context.Context, changes []change) (failed []change, _ error) {
	var unread []Use
	members := make(map[Run][]any)
	for _, c := range changes {
		switch {
		case c.run == Run{}:
			unread = append(unread, c.use)
		case c.use == Use{}:
			members[c.run] = append(members[c.run], "reset "+c.run.ID)
		default:
			members[c.run] = append(members[c.run], c.use.member())
		}
	}
	replies := make(map[Run]*redis.Cmd, len(members))
	errAdd := r.send(ctx, func(p redis.Pipeliner) {
		for run, added := range members {
			replies[run] = r.addCommand(ctx, run, added)
			_ = p.Process(ctx, replies[run]) // a pipeline only queues it
		}
	})
	errExtend := r.extend(ctx, unread)
	for _, c := range changes {
		if reply := replies[c.run]; (reply == nil && errExtend != nil) || (reply != nil && reply.Err() != nil) {
			failed = append(failed, c)
		}
	}
	return failed, cmp.Or(errAdd, errExtend)
}

func (r *Recorder) warn(reason string) {
	r.warning.Do(func() {
		r.log.Warn("configs may expire while their workflows wait, because their use could not be recorded", "op", "keep", "reason", reason)
	})
}
