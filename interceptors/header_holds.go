package interceptors

import (
	"fmt"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/excerpt"
)

// holds is the part of the header for an activity inside RunLocked or RunLimited.
type holds struct {
	Inside []holdRef `json:"inside"` // the enclosing holds, outermost first
	// IsBounded is true if the hold's release waits at most a minute for this activity after the activity is canceled.
	// The worker then has to cancel the activity's context even if the activity sends no heartbeats.
	IsBounded bool `json:"bounded,omitempty"`
	// Canceled lists the canceled activities that have to finish before this activity's code starts.
	Canceled []cancellation `json:"canceled,omitempty"`
	// HasOneAttempt is true if Canceled is not empty, and no retry would follow a timeout of the first attempt. The
	// header has to say so, because the server leaves the retry policy out of eager tasks.
	HasOneAttempt bool `json:"one_attempt,omitempty"`
	// SkipsHeld is true if an interceptor, and not the workflow, has turned on Policy.Lock. If an enclosing RunLocked
	// already holds that lock, the activity then skips it instead of failing.
	SkipsHeld bool `json:"skips_held,omitempty"`
	// OriginalRun is the run id with which the workflow run started. If the activity's run id differs, the workflow was
	// reset.
	OriginalRun string `json:"run,omitempty"`
	// Lock and LockKey keep the original values of the call's policy, because forOlderWorkers overwrites them in the
	// header's Policy (see reservedHoldKey).
	Lock    Mode   `json:"lock,omitempty"`
	LockKey string `json:"lock_key,omitempty"`
}

// skips reports whether an activity need not take a lock of its policy, because an enclosing RunLocked holds it. h may
// be nil.
func (h *holds) skips(lock string) bool {
	return h != nil && h.SkipsHeld && slices.ContainsFunc(h.Inside, func(r holdRef) bool { return r.isLock() && r.Name == lock })
}

// holdRef names a hold of the activity's run. Its JSON form must never change, because histories contain it: in
// headers, and as the result of the activity that acquires the hold.
type holdRef struct {
	Name    string     `json:"name"`
	Permits int        `json:"places,omitempty"` // the size of the limit; 0 for a lock
	Number  string     `json:"number"`           // identifies the hold within its run
	Grant   hold.Grant `json:"grant,omitzero"`   // zero until the acquiring activity has returned to the workflow
}

func (r holdRef) isLock() bool { return r.Permits == 0 }

// named returns the lock or limit as WithLock or WithLimit would name it.
func (r holdRef) named() *named {
	if r.isLock() {
		return &named{Locks: []string{r.Name}}
	}
	return &named{Limits: []limit{{Name: r.Name, Permits: r.Permits}}}
}

func (r holdRef) isAmong(locks []string, limits []limit) bool {
	if r.isLock() {
		return slices.Contains(locks, r.Name)
	}
	return slices.ContainsFunc(limits, func(l limit) bool { return l.Name == r.Name })
}

// call returns a text such as RunLocked("name"), for error messages.
func (r holdRef) call() string {
	if r.isLock() {
		return fmt.Sprintf("RunLocked(%q)", excerpt.Of(r.Name, MaxNameBytes))
	}
	return fmt.Sprintf("RunLimited(%q)", excerpt.Of(r.Name, MaxNameBytes))
}

func (r holdRef) heldAlready() error {
	return fmt.Errorf("interceptors: the workflow holds this name already, inside %s, and could wait for itself; do not ask for it again", r.call())
}

// cancellation names canceled activities in a header. A workflow does not know their ids, so a cancellation stands for
// all canceled activities of a type that have started since a given time. The times are on the Temporal server's clock.
type cancellation struct {
	Type  string    `json:"type,omitempty"` // the activity type; "" matches all types
	Since time.Time `json:"since"`
	Until time.Time `json:"until"` // when other activities stop waiting for the canceled ones
}

func (c cancellation) hasType(activityType string) bool {
	return c.Type == "" || c.Type == activityType
}

func (c cancellation) isOver(now time.Time) bool { return !now.Before(c.Until) }

func (c cancellation) isCoveredBy(other cancellation) bool {
	return other.hasType(c.Type) && !other.Since.After(c.Since) && !other.Until.Before(c.Until)
}

func (c cancellation) widenedFor(newer cancellation) cancellation {
	c.Type, c.Until = "", newer.Until
	if newer.Since.Before(c.Since) {
		c.Since = newer.Since
	}
	return c
}
