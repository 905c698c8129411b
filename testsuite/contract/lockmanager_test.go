package contract

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/compozy/temporal-redis/locking"
)

// embeddedLocks returns a backend on embedded Redis.
func embeddedLocks(tb testing.TB) LockManagerBackend {
	tb.Helper()
	return LockManagerOnRedis(tb, embedded(tb))
}

func TestLockManager_on_embedded_Redis(t *testing.T) {
	t.Parallel()
	LockManager(t, embeddedLocks)
}

// sharedLocker is a faulty lock manager that grants a lock to all callers. It locks another resource for each.
type sharedLocker struct {
	locking.LockManager
	callers *atomic.Int64
}

func (l sharedLocker) Acquire(ctx context.Context, resource string, opts ...locking.Option) (*locking.Lease, error) {
	return l.LockManager.Acquire(ctx, resource+strconv.FormatInt(l.callers.Add(1), 10), opts...)
}

func TestExclusion_rejects_a_lock_with_several_holders(t *testing.T) {
	t.Parallel()
	backend := embeddedLocks(t)
	var callers atomic.Int64
	err := runContenders(t.Context(), func() locking.LockManager {
		return sharedLocker{backend.Open(t, leaseOptions), &callers}
	})
	if err == nil { // the fencing tokens of different resources need not increase either
		t.Fatal("the suite accepts a lock with several holders")
	}
	var section Exclusion
	section.Enter(1)
	section.Enter(2)
	if err := section.Err(); err == nil || !strings.Contains(err.Error(), "at the same time") {
		t.Errorf("got %v; want two holders at the same time", err)
	}
}

func TestExclusion_rejects_fencing_tokens_that_do_not_increase(t *testing.T) {
	t.Parallel()
	for name, fences := range map[string][]uint64{"repeated": {1, 2, 2}, "falling": {7, 8, 5}} {
		var section Exclusion
		for _, fence := range fences {
			section.Enter(fence)
			section.Leave()
		}
		if err := section.Err(); err == nil || !strings.Contains(err.Error(), "after token") {
			t.Errorf("%s fences: got %v; want an error", name, err)
		}
	}
	var section Exclusion
	for _, fence := range []uint64{3, 5, 9} {
		section.Enter(fence)
		section.Leave()
	}
	if err := section.Err(); err != nil {
		t.Errorf("rising fences with gaps: got %v; want no error", err)
	}
}
