package view

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/limits"
)

const (
	// readEvery is the shortest pause between two reads of the limits.
	readEvery = 2 * time.Second
	// pauseFactor lengthens that pause to a multiple of the time that a read took.
	pauseFactor = 10
	// listTimeout bounds the query to Redis, and backlogTimeout those to Temporal.
	listTimeout    = 10 * time.Second
	backlogTimeout = 3 * time.Second
	// firstReadWait is how long a screen waits for a reading, instead of showing tasks without their reasons.
	firstReadWait = time.Second
	// expireAfter is how long a reading may be overdue, because nobody looked, and still be shown.
	expireAfter = 10 * time.Second
	// parallelQueries is the number of task queues that Temporal is queried for at the same time.
	parallelQueries = 8
)

// Reading has the limits at one time. It is immutable.
type Reading struct {
	At     time.Time // zero: there is none yet
	Limits []Limit
	Failed bool

	byID map[limits.ID]*Limit
}

// NewReading returns a reading of the present time.
func NewReading(all []Limit) Reading {
	r := Reading{At: time.Now(), Limits: all, byID: make(map[limits.ID]*Limit, len(all))}
	for i := range all {
		r.byID[all[i].ID] = &all[i]
	}
	return r
}

// LimitReader reads the limits for screens, and only while they look. It is safe for concurrent use.
type LimitReader struct {
	List      func(context.Context) ([]limits.Status, error) // nil: there are no limits
	Temporal  *TrackedSource                                 // may be nil
	Namespace string                                         // Temporal's; "" if unknown

	mu       sync.Mutex
	last     Reading
	due      time.Time
	inFlight bool
	waitOver context.Context // ends with the read in flight, or firstReadWait after its start
}

// Latest returns the last reading, and starts the next one if it is due. It blocks only if there is none, and briefly.
func (r *LimitReader) Latest() Reading {
	if r.List == nil {
		return Reading{At: time.Now()}
	}
	last, waitOver := r.peek()
	if last.At.IsZero() {
		<-waitOver
		last, _ = r.peek()
	}
	return last
}

func (r *LimitReader) peek() (last Reading, waitOver <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if overdue := time.Since(r.due); overdue >= 0 && !r.inFlight {
		if overdue > expireAfter {
			r.last = Reading{}
		}
		wait, endWait := context.WithTimeout(context.Background(), firstReadWait)
		r.inFlight, r.waitOver = true, wait
		go func() {
			defer endWait()
			r.refresh()
		}()
	}
	return r.last, r.waitOver.Done()
}

func (r *LimitReader) refresh() {
	ctx, cancel := context.WithTimeout(context.Background(), listTimeout)
	defer cancel()
	started := time.Now()
	listed, err := r.List(ctx)
	reading := Reading{At: time.Now(), Failed: true} // the error may name keys and addresses
	pause := readEvery
	if err == nil {
		pause = max(pause, pauseFactor*time.Since(started))
		bounded, cancel := context.WithTimeout(ctx, backlogTimeout)
		defer cancel()
		all, _ := WithBacklogs(bounded, listed, r.Temporal, r.Namespace) // after an error, a limit is shown without its backlog
		reading = NewReading(all)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.last, r.due, r.inFlight = reading, time.Now().Add(pause), false
}

// WithBacklogs returns all limits, and the first error. It adds the backlog to each queue limit for which Temporal
// responds. temporal may be nil.
func WithBacklogs(ctx context.Context, listed []limits.Status, temporal *TrackedSource, namespace string) ([]Limit, error) {
	all := make([]Limit, len(listed))
	var queries errgroup.Group
	queries.SetLimit(parallelQueries)
	for i, status := range listed {
		all[i].Status = status
		if status.Kind != limits.Queue || temporal == nil || namespace == "" {
			continue
		}
		queries.Go(func() error {
			backlog, err := temporal.DescribeBacklog(ctx, namespace, status.Name)
			if err == nil {
				all[i].addBacklog(backlog)
			}
			return err
		})
	}
	return all, queries.Wait()
}
