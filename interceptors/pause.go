package interceptors

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// Pause controls how activities wait while Redis is unavailable. The zero value has all steps on. docs/outages.md has
// the main rules. In the names of the fields, "hold" means to keep an attempt in the worker, and is unrelated to
// [RunLocked].
//
// # What counts as an outage
//
// A known transient error is an outage; docs/monitoring.md#reasons lists them. After an unknown error, the plugin sends
// a small test write. If Redis rejects that too, as when a quota is used up, the error is an outage. Otherwise the
// plugin retries the command five times, and then fails only the current attempt.
//
// Workers notice within a second that Redis is available again. They need some seconds more if connecting is slow, or
// if all nodes of a Cluster change their addresses. They need up to 3 s more if a DNS name or a proxy moves away from
// a master that responds with OOM or NOREPLICAS.
//
// # Waits
//
//   - An activity that waits before its code starts leaves its slot to other activities; see HoldSlots for the limits.
//   - A call to the config store, a session or a counter waits, and the activity's timeouts are extended. It returns
//     redisstate.ErrUnavailable when the worker stops. Scan and Count wait only if Scope.Workflow is set.
//   - A store that the activity creates on another Redis waits too, even while that Redis rejects its password. Give
//     its calls a deadline that is earlier than the activity's.
//   - While one master of a Cluster is unusable, the activities that need a lock or permit from it wait, and their
//     timeouts are extended. If the master hangs, a worker needs about 10 s to notice, and that time counts against
//     the schedule-to-close timeout of activities that were already waiting.
//   - Under a queue limit, workers stop polling, and waiting activities return to the backlog after HoldFor. Their
//     timeouts keep running there.
//
// After a wait, an activity has the same retries and backoffs as without it, except that Temporal does not retry a
// failure after the original schedule-to-close deadline. Its code does not run more often than its retry policy
// allows. The package comment has the rare exceptions, under "Side effects of requeues".
//
// Besides the cases in the guide, a waiting attempt counts if its requeue fails: Temporal denies the worker's token,
// does not respond within 30 s, or throttles a stopping worker until its stop timeout. If Temporal is so slow that an
// attempt times out while it asks for more time, an activity with a schedule-to-start timeout can fail with that
// timeout.
//
// # Retries that wait
//
// Some calls fail instead of waiting, such as Acquire and the commit of a cached state. If the activity returns that
// error, the next attempt waits for Redis before its code starts, on a Cluster normally until all masters accept
// writes. The next attempt does not wait in these cases:
//
//   - [Policy.Pause], Hold, Retry or Attempts is Off.
//   - The activity function has returned its own ApplicationError, even one that wraps the plugin's error. An
//     interceptor may replace the error, unless its error is so long that Temporal truncates it.
//   - The worker cannot read the previous failure, because DescribeWorkflowExecution is denied, or fails for 5 s.
//   - The worker has not noticed yet that one master of a Cluster is failing. Before an activity's last attempt, it
//     checks all masters.
//
// The retry can still fail if Redis fails again before its call, or if the previous attempt lost its lock and a
// Cluster comes back in parts. It also fails if it gives Acquire a wait of its own that ends during the quarantine of
// a restarted lock master (worker.Options.LockQuarantine).
//
// On a Cluster, a retry that an outage has requeued waits for all masters, even after an error of your own. Its
// workflow keeps its holds meanwhile.
//
//promise:recovery-noticed
//promise:waiters-take-no-slot
//promise:stores-wait
//promise:one-master-down
//promise:same-retries
//promise:no-extra-runs
type Pause struct {
	// Hold lets an attempt wait in the worker until Redis is available. With Off, it is requeued immediately, and
	// its code's calls to the config store, a session or a counter fail instead of waiting. Defaults to on.
	Hold Mode
	// HoldFor is how long an attempt waits for Redis or for a slot before its code starts. Then it is requeued,
	// because another worker may be able to run it. Once an outage has lasted 11 s, the first few waits of an activity end
	// sooner, after Options.RetryDelay. At least 10 ms. Defaults to 1 min.
	HoldFor time.Duration
	// HoldSlots is how many attempts of a worker may wait for Redis concurrently. Any more are requeued immediately.
	// Attempts free their slots while they wait, also with your own Tuner. The worker stops polling while max(HoldSlots,
	// 1000) attempts wait for anything. The minimum is 1. Defaults to 1,000.
	//
	// If the client lacks the plugin, or Attempts is Off, attempts keep their slots while they wait. With your own
	// Tuner, the default is then half of its activity slots.
	HoldSlots int
	// Retry requeues an attempt whose wait for Redis has timed out, with a retryable, benign ApplicationError. With
	// Off, the attempt fails with an ordinary error, and counts against MaximumAttempts. Defaults to on.
	Retry Mode
	// Attempts lets attempts ask the server for more time, and for another attempt when they are requeued. It applies
	// to all waits, including those for locks and in the transport. With Off, waits count against the activity's
	// timeouts and keep its slot, and all attempts count. Defaults to on.
	Attempts Mode
}

// Defaults of Pause.
const (
	DefaultHoldFor   = time.Minute
	DefaultHoldSlots = 1000
)

func (p Pause) withDefaults() Pause {
	return Pause{
		Hold:      cmp.Or(p.Hold, On),
		HoldFor:   cmp.Or(p.HoldFor, DefaultHoldFor),
		HoldSlots: cmp.Or(p.HoldSlots, DefaultHoldSlots),
		Retry:     cmp.Or(p.Retry, On),
		Attempts:  cmp.Or(p.Attempts, On),
	}
}

func (p Pause) validate() error {
	var errs []error
	if max(p.Hold, p.Retry, p.Attempts) > Off {
		errs = append(errs, fmt.Errorf("interceptors: Pause is %+v; use Default, On or Off for Hold, Retry and Attempts", p))
	}
	if p.HoldFor < 10*time.Millisecond {
		errs = append(errs, fmt.Errorf("interceptors: Pause.HoldFor is %v; use 10ms or more, or 0 for %v", p.HoldFor, DefaultHoldFor))
	}
	if p.HoldSlots < 1 {
		errs = append(errs, fmt.Errorf("interceptors: Pause.HoldSlots is %d; use 1 or more, or 0 for %d", p.HoldSlots, DefaultHoldSlots))
	}
	return errors.Join(errs...)
}
