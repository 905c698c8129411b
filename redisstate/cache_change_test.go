package redisstate

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"
)

func TestCache_caches_again_immediately_after_a_rollback(t *testing.T) {
	t.Parallel()
	r := newRows("a")
	c := r.newCache(t, newClient(t, newServer(t)))
	r.wantRead(t, c, read{version: 1, loadsSoFar: 1})

	err := changeWith(t.Context(), c, func() error { return fmt.Errorf("conflict: %w", ErrRolledBack) })
	wantError(t, "change", err, ErrRolledBack)

	r.wantRead(t, c, read{version: 1, loadsSoFar: 2})
	r.wantRead(t, c, read{version: 1, loadsSoFar: 2})
}

// The transaction may have been committed although commit did not return nil.
func TestCache_loads_states_while_a_commit_is_in_doubt(t *testing.T) {
	t.Parallel()
	replyLost := errors.New("commit: connection reset")
	for name, commit := range map[string]func() error{
		"the reply was lost": func() error { return replyLost },
		"panicked":           func() error { panic("x") },
		"called Goexit": func() error {
			runtime.Goexit()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, r := newServer(t), newRows("a")
			c := r.newCache(t, newClient(t, server))
			r.wantRead(t, c, read{version: 1, loadsSoFar: 1})

			var changing sync.WaitGroup
			changing.Go(func() {
				defer func() { _ = recover() }()
				err := changeWith(t.Context(), c, commit)
				wantError(t, "a change that returns", err, replyLost)
			})
			changing.Wait()

			r.wantRead(t, c, read{version: 1, loadsSoFar: 2})
			r.wantRead(t, c, read{version: 1, loadsSoFar: 3})
			r.write("a") // the commit arrives late
			r.wantRead(t, c, read{version: 2, loadsSoFar: 4})

			r.change(t, c) // another change does not end the doubt
			r.wantRead(t, c, read{version: 3, loadsSoFar: 5})
			r.wantRead(t, c, read{version: 3, loadsSoFar: 6})

			server.FastForward(DefaultChangeTimeout)
			r.wantRead(t, c, read{version: 3, loadsSoFar: 7})
			r.wantRead(t, c, read{version: 3, loadsSoFar: 7})
		})
	}
}

// Two caches take part in one transaction. Redis accepts the outer change and rejects the inner
// one, so nothing is committed. Then both can be committed again.
func TestChanges_can_be_committed_again_after_Redis_rejected_one(t *testing.T) {
	t.Parallel()
	r := newRows("a")
	c := r.newCache(t, newClient(t, newServer(t)))
	innerClient := newClient(t, newServer(t))
	innerDown := outageOf(innerClient)
	outer, inner := c.Changes(), r.newCache(t, innerClient).Changes()
	outer.Invalidate("a")
	inner.Invalidate("a")

	wantCommit := func(when string, want error) {
		t.Helper()
		commits := 0
		err := outer.Commit(t.Context(), func(ctx context.Context) error {
			return inner.Commit(ctx, func(context.Context) error {
				commits++
				r.write("a")
				return nil
			})
		})
		wantCommits := 0
		if want == nil {
			wantCommits = 1
		}
		if !errors.Is(err, want) || commits != wantCommits {
			t.Errorf("%s: got %v and %d commits; want %v and %d", when, err, commits, want, wantCommits)
		}
	}
	r.wantRead(t, c, read{version: 1, loadsSoFar: 1})

	innerDown.Store(true)
	wantCommit("while Redis is down", ErrUnavailable)
	r.wantRead(t, c, read{version: 1, loadsSoFar: 2})
	r.wantRead(t, c, read{version: 1, loadsSoFar: 2})

	innerDown.Store(false)
	wantCommit("when Redis is back", nil)
	r.wantRead(t, c, read{version: 2, loadsSoFar: 3})

	wantCommit("with the record that is empty now", nil)
	r.wantRead(t, c, read{version: 2, loadsSoFar: 3}) // the cache does not know of the write

	must(t, c.Close())
	outer.Invalidate("a")
	wantCommit("after Close", ErrClosed)
}

func TestCache_invalidates_each_of_several_states(t *testing.T) {
	t.Parallel()
	r := newRows("a", "b")
	c := r.newCache(t, newClient(t, newServer(t)))
	wantVersion := func(when string, version int) {
		t.Helper()
		if got, err := c.GetMany(t.Context(), "a", "b"); err != nil || got["a"].Head != version || got["b"].Head != version {
			t.Errorf("%s: got %v, %v; want version %d of both", when, got, err, version)
		}
	}
	wantVersion("at first", 1)

	r.write("a")
	r.write("b")
	must(t, c.Invalidate(t.Context(), "a", "b"))
	wantVersion("after Invalidate", 2)

	changes := c.Changes()
	changes.Invalidate("a", "b")
	must(t, changes.Commit(t.Context(), func(context.Context) error {
		r.write("a")
		r.write("b")
		wantVersion("before Commit returns", 3) // the process may die here
		return nil
	}))
}

// Three times 100 years does not fit into a time.Duration.
func TestCache_commits_with_a_ChangeTimeout_of_100_years(t *testing.T) {
	t.Parallel()
	c := cacheOf(t, newClient(t, newServer(t)), CacheOptions[parts]{Load: newRows().load, ChangeTimeout: 100 * 365 * 24 * time.Hour}, quiet())
	changes := c.Changes()
	changes.Invalidate("a")
	must(t, changes.Commit(t.Context(), func(ctx context.Context) error { return ctx.Err() }))
}
