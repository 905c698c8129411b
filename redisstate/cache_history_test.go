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

// historyOf makes two caches on each client.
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

// Ways to change a state, chosen at random. After a late commit, reads go to the database until
// the mark of the change expires.
const (
	invalidated = iota
	changed
	rolledBack
	committedLate
)

func (h *history) change(c *Cache[parts], id, part string, how int) {
	var commit int64
	ctx := h.t.Context()
	if how == invalidated {
		commit = h.commit(id, part)
		if c.Invalidate(ctx, id) == nil {
			raise(h.acked[id], commit)
		}
		return
	}
	if c.engine.Change(ctx, []string{id}, func(context.Context) error {
		switch how {
		case rolledBack:
			return fmt.Errorf("conflict: %w", ErrRolledBack)
		case committedLate:
			h.late.Go(func() {
				for range 1000 {
					runtime.Gosched()
				}
				raise(h.acked[id], h.commit(id, part))
			})
			return errors.New("connection lost in COMMIT")
		}
		commit = h.commit(id, part)
		return nil
	}) == nil {
		raise(h.acked[id], commit)
	}
}

// run lets writers and readers use the caches concurrently, and calls fault now and then. A fault
// that loses acknowledged writes may hide a commit in doubt from others.
func (h *history) run(fault func(), losesWrites bool) {
	const writers, readers, changes = 4, 6, 200
	var writing, reading sync.WaitGroup
	var done atomic.Bool
	for n := range writers {
		writing.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(n)))
			for i := range changes {
				how := random.IntN(committedLate)
				if !losesWrites && i > changes*9/10 && random.IntN(4) == 0 {
					how = committedLate
				}
				h.change(h.caches[random.IntN(len(h.caches))], h.ids[random.IntN(len(h.ids))], strconv.Itoa(random.IntN(3)), how)
				if fault != nil && i%50 == 49 {
					fault()
				}
			}
		})
	}
	for n := range readers {
		reading.Go(func() {
			random := rand.New(rand.NewPCG(2, uint64(n)))
			for !done.Load() {
				if err := h.read(h.caches[random.IntN(len(h.caches))], h.ids[random.IntN(len(h.ids))]); err != nil {
					h.t.Error(err)
					return
				}
			}
		})
	}
	writing.Wait()
	h.late.Wait()
	done.Store(true)
	reading.Wait()
	var hits float64
	for _, c := range h.caches {
		hits += hitsOf(c)
	}
	if hits == 0 {
		h.t.Error("got no hits; want some")
	}
}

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
	historyOf(t, newClient(t, server), newClient(t, server)).run(nil, false)
}
