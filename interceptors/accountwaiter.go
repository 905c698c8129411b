package interceptors

import (
	"context"
	"sync"

	"github.com/compozy/temporal-redis/internal/accounts"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/notifier"
)

// accountHost is a Host that has the accounts of model providers.
type accountHost interface {
	// Accounts returns nil while Redis is not open.
	Accounts() *accounts.Registry
}

// accountWaiter lets requests of the user's code wait for a provider's account. Like a wait for a lock, that uses no
// start-to-close time and sends heartbeats. But the attempt keeps its slot, its locks and its permits, which leaves
// the backlog in Temporal. It is safe for concurrent use.
type accountWaiter struct {
	waiter   *waiter
	registry *accounts.Registry
	code     context.Context //nolint:containedctx // the activity's, which a request's own context may outlive

	mu          sync.Mutex
	shown       int // waits that have published WAITING, and not ended
	hasReturned bool
}

// withAccounts returns a context whose requests a Transport limits, except in a test environment. Call returned after
// the code.
func withAccounts(code context.Context, w *waiter) (_ context.Context, returned func()) {
	var registry *accounts.Registry
	if host, ok := w.worker.host.(accountHost); ok && !isOfTestEnvironment(w.info.WorkflowExecution.RunID) {
		registry = host.Accounts()
	}
	if registry == nil {
		return code, func() {}
	}
	a := &accountWaiter{waiter: w, registry: registry, code: code}
	return accounts.NewContext(code, a), a.noteReturn
}

// noteReturn keeps requests that outlive the code from publishing a status after the attempt's last.
func (a *accountWaiter) noteReturn() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.hasReturned = true
}

func (a *accountWaiter) Accounts() *accounts.Registry { return a.registry }

func (a *accountWaiter) Priority() int { return a.waiter.priority() }

func (a *accountWaiter) BeginWait() accounts.Wait {
	w := &accountWait{of: a, stopped: make(chan struct{}), ended: make(chan struct{})}
	w.resumeClock = a.waiter.clock.Pause(activitytask.ForTurn)
	w.stopHeartbeats = a.waiter.heartbeats.startIfSlow(a.code, ignoreStop)
	go w.watchWorker(a.waiter.sdk.GetWorkerStopChannel(a.code))
	return w
}

// show publishes the status of the attempt after the number of shown waits has changed by change.
func (a *accountWaiter) show(change int, wait *notifier.Wait) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.shown += change
	switch {
	case a.hasReturned:
	case wait != nil:
		a.waiter.status.publishEvent(a.code, notifier.Event{Status: notifier.StatusWaiting, Reason: reasonProvider, Wait: wait})
	case a.shown == 0:
		a.waiter.status.publish(a.code, notifier.StatusRunning, "")
	}
}

// accountWait is the wait of one request.
type accountWait struct {
	of                          *accountWaiter
	resumeClock, stopHeartbeats func()
	stopped, ended              chan struct{}
	isShown                     bool
}

// watchWorker closes stopped once the worker has been stopping for stopGrace.
func (w *accountWait) watchWorker(workerStops <-chan struct{}) {
	select {
	case <-workerStops:
	case <-w.ended:
		return
	}
	select {
	case <-activitytask.WorkerOf(w.of.code).AfterStop(stopGrace):
		close(w.stopped)
	case <-w.ended:
	}
}

func (w *accountWait) Stopped() <-chan struct{} { return w.stopped }

func (w *accountWait) Report(f accounts.Forecast) {
	change := 1
	if w.isShown {
		change = 0
	}
	w.isShown = true
	w.of.show(change, &notifier.Wait{Account: f.Account, Cause: f.Cause, Until: f.Until})
}

func (w *accountWait) End() {
	close(w.ended)
	w.stopHeartbeats()
	w.resumeClock()
	if w.isShown {
		w.of.show(-1, nil)
	}
}
