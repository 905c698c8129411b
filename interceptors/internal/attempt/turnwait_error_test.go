package attempt

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/locking"
)

// After a timeout the workflow gets this text, and the holder may belong to another tenant.
func TestWaitError_names_the_lock_but_not_its_holder(t *testing.T) {
	t.Parallel()
	why := blocker{id: limits.ID{Kind: limits.Lock, Name: "printer"}}
	why.waiting.Owner = locking.Owner{WorkflowID: "bolt/merger", Task: "contract"}
	if got, want := (&waitError{why: why}).Error(), "waiting for lock printer"; got != want {
		t.Errorf("got %q; want %q", got, want)
	}
}
