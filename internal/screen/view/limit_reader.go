package view

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
)

const (
	// readEvery is the shortest pause between two reads of the limits.
	readEvery = 2 * time.Second
	// pauseFactor makes slow reads less frequent: the pause after a read is at least this many times the read's duration.
	pauseFactor = 10
	// listTimeout bounds the query to Redis, and backlogTimeout those to Temporal.
	listTimeout    = 10 * time.Second
	backlogTimeout = 3 * time.Second
	// firstReadWait is how long a screen waits for the first reading of the limits. After that, it shows tasks without
	// the limits that they wait for.
	firstReadWait = time.Second
	// expireAfter is how long the last reading is still shown after the next one was due. Reads start only on request,
	// so a read becomes overdue while no screen asks for the limits.
	expireAfter = 10 * time.Second
	// parallelQueries is the number of task queues that Temporal is queried for at the same time.
	parallelQueries = 8
)

// Reading is a snapshot of all limits. It is immutable.
type Reading struct {
	At     time.Time // when the limits were read; zero if they have not been read yet
	Limits []Limit
	Failed bool

	byID map[limits.ID]*Limit
	// limitedQueues has the task queues whose workers obeyed a limit at the last successful read. It outlasts that read,
	// because an outage of Redis keeps those workers from polling. It is nil if no read has succeeded.
	limitedQueues map[string]bool
}

// NewReading returns a Reading of the given limits, with At set to the current time.
func NewReading(all []Limit) Reading {
	r := Reading{At: time.Now(), Limits: all, byID: make(map[limits.ID]*Limit, len(all))}
	r.limitedQueues = make(map[string]bool)
	for i := range all {
		r.byID[all[i].ID] = &all[i]
		if all[i].Kind == limits.Queue && len(all[i].Workers) > 0 {
			r.limitedQueues[all[i].Name] = true
		}
	}
	return r
}

// LimitReader reads the limits for screens, and only when a screen asks for them. It is safe for concurrent use.
type LimitReader struct {
	List      func(context.Context) ([]limitadmin.Status, error) // lists the limits; if nil, there are none
	Temporal  *TrackedSource                                     // supplies the backlogs; may be nil
	Namespace string                                             // the Temporal namespace; "" if unknown

	mu       sync.Mutex
	last     Reading
	due      time.Time
	inFlight bool
	waitOver context.Context // done when the current read finishes, or firstReadWait after the read has started
}

// Latest returns the last reading, and starts the next one if it is due. If there is no reading to return, it waits up
// to firstReadWait for one.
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
			r.last = Reading{limitedQueues: r.last.limitedQueues}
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
	reading := Reading{At: time.Now(), Failed: true} // omit the error, which may reveal keys and addresses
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
	if reading.Failed {
		reading.limitedQueues = r.last.limitedQueues
	}
	r.last, r.due, r.inFlight = reading, time.Now().Add(pause), false
}

// WithBacklogs returns all limits, and the first error. It adds the backlog to each queue limit for which Temporal
// responds. temporal may be nil.
func WithBacklogs(ctx context.Context, listed []limitadmin.Status, temporal *TrackedSource, namespace string) ([]Limit, error) {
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
