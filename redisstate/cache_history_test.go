package redisstate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// history checks that reads return no state from before a change that had returned.
type history struct {
	t      *testing.T
	ids    []string
	mu     sync.Mutex
	rows   map[string]parts         // the database
	acked  map[string]*atomic.Int64 // the newest commit whose change returned, by id
	caches []*Cache[parts]
	late   sync.WaitGroup // commits after their change returned an error
}

// historyOf creates two caches on each client.
func historyOf(t *testing.T, clients ...redis.UniversalClient) *history {
	h := &history{t: t, ids: []string{"a", "b", "c"}, rows: map[string]parts{}, acked: map[string]*atomic.Int64{}}
	for _, id := range h.ids {
		h.acked[id] = new(atomic.Int64)
	}
	o := quiet()
	o.Namespace = "temporal-redis:" + strconv.Itoa(rand.Int()) // commits in doubt keep others from caching
	for _, client := range append(clients, clients...) {
		o.Registerer = quiet().Registerer
		h.caches = append(h.caches, cacheOf(t, client, CacheOptions[parts]{Load: h.load}, o))
	}
	return h
}

func (h *history) load(_ context.Context, id string) (parts, error) {
	h.mu.Lock()
	state := h.rows[id]
	h.mu.Unlock()
	for range rand.IntN(50) { // lets writers change the state before it is cached
		runtime.Gosched()
	}
	return state, nil
}

// commit changes a part of a state, and returns the number of the commit.
func (h *history) commit(id, part string) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	state := parts{Head: h.rows[id].Head + 1, Parts: map[string]int{}}
	maps.Copy(state.Parts, h.rows[id].Parts)
	state.Parts[part]++
	h.rows[id] = state
	return int64(state.Head)
}

// read reads a state from a cache and checks it. The state must be as new as the last change that
// had returned, and its parts must match its head.
func (h *history) read(c *Cache[parts], id string) error {
	before := h.acked[id].Load()
	got, err := c.Get(h.t.Context(), id)
	if err != nil {
		return err
	}
	sum := 0
	for _, n := range got.Parts {
		sum += n
	}
	if int64(got.Head) < before || sum != got.Head {
		return fmt.Errorf("%s: got %+v; want commit %d or newer, with its parts", id, got, before)
	}
	return nil
}

// changeKind is a way to change a state.
type changeKind int

const (
	invalidated changeKind = iota
	changed
	rolledBack
	committedLate // then reads go to the database until the mark of the change expires
)

// change changes a part of a state through a cache. If that returns nil, reads have to see the commit.
func (h *history) change(c *Cache[parts], id, part string, kind changeKind) {
	ctx := h.t.Context()
	var commit int64
	var err error
	if kind == invalidated {
		commit = h.commit(id, part)
		err = c.Invalidate(ctx, id)
	} else {
		err = c.engine.Change(ctx, []string{id}, func(context.Context) error {
			switch kind {
			case rolledBack:
				return fmt.Errorf("conflict: %w", ErrRolledBack)
			case committedLate:
				h.late.Go(func() { h.commitLate(id, part) })
				return errors.New("connection lost in COMMIT")
			}
			commit = h.commit(id, part)
			return nil
		})
	}
	if err == nil {
		raise(h.acked[id], commit)
	}
}

func (h *history) commitLate(id, part string) {
	for range 1000 {
		runtime.Gosched()
	}
	raise(h.acked[id], h.commit(id, part))
}

// fault disturbs Redis during a run. The zero value is none.
type fault struct {
	inject func()
	// losesWrites means that Redis may forget a commit in doubt, so the run makes no such commits.
	losesWrites bool
}

// How many changes each writer makes: in all, before the pause, and between two faults. The pause must precede the first fault.
const allChanges, changesBeforePause, changesPerFault = 200, 40, 50

// run lets writers and readers use the caches concurrently.
func (h *history) run(f fault) {
	const readers, readerSeed = 6, 2
	var reading sync.WaitGroup
	defer reading.Wait()
	var done atomic.Bool
	defer done.Store(true)
	for n := range uint64(readers) {
		reading.Go(func() { h.keepReading(rand.New(rand.NewPCG(readerSeed, n)), &done) })
	}

	// A read hits only between changes, and a fault or a late commit can leave a state marked until the run ends.
	// So the writers pause before those, to show that the caches are in use.
	h.runWriters(0, changesBeforePause, f)
	before := h.hits()
	testinfra.Eventually(h.t, "a read hits after the first changes", func() bool { return h.hits() > before })
	h.runWriters(changesBeforePause, allChanges, f)
	h.late.Wait()
}

func (h *history) hits() (sum float64) {
	for _, c := range h.caches {
		sum += hitsOf(c)
	}
	return sum
}

// runWriters lets concurrent writers make their changes with the numbers in [from, to).
func (h *history) runWriters(from, to uint64, f fault) {
	const writers = 4
	var writing sync.WaitGroup
	for n := range uint64(writers) {
		writing.Go(func() { h.keepChanging(rand.New(rand.NewPCG(from, n)), from, to, f) })
	}
	writing.Wait()
}

// keepChanging makes random changes, and injects the fault now and then.
func (h *history) keepChanging(random *rand.Rand, from, to uint64, f fault) {
	for i := from; i < to; i++ {
		kind := pick(random, []changeKind{invalidated, changed, rolledBack})
		nearTheEnd := i > allChanges*9/10 // earlier, a late commit would leave nothing cached to test
		if !f.losesWrites && nearTheEnd && random.IntN(4) == 0 {
			kind = committedLate
		}
		h.change(pick(random, h.caches), pick(random, h.ids), pick(random, []string{"0", "1", "2"}), kind)
		if f.inject != nil && (i+1)%changesPerFault == 0 {
			f.inject()
		}
	}
}

func (h *history) keepReading(random *rand.Rand, done *atomic.Bool) {
	for !done.Load() {
		if err := h.read(pick(random, h.caches), pick(random, h.ids)); err != nil {
			h.t.Error(err)
			return
		}
	}
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }

// raise sets n to v, unless n is larger.
func raise(n *atomic.Int64, v int64) {
	for {
		before := n.Load()
		if before >= v || n.CompareAndSwap(before, v) {
			return
		}
	}
}

func TestCache_returns_no_state_from_before_a_finished_change(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	historyOf(t, newClient(t, server), newClient(t, server)).run(fault{})
}
