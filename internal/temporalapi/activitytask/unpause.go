package activitytask

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

// maxUnpauseBackoff is the longest delay between two tries to undo a pause, before jitter.
const maxUnpauseBackoff = 16 * time.Second

// ownPause is a pause that the worker has put on an activity in order to requeue it. No timeout of a paused activity
// fires, so its workflow would wait forever if the worker gave up undoing the pause.
type ownPause struct {
	server  *server
	logger  *slog.Logger
	attempt int32
	jitter  time.Duration // the activity resumes after a random delay of at most this

	isReported bool // the server has confirmed the report of the attempt
}

// undo unpauses the activity. If the server does not respond within requestTimeout, undo returns, and keeps trying in
// the background until the server responds or the client is closed.
func (p ownPause) undo() {
	err := withRequestTimeout(p.unpause)
	if err == nil || isFinal(err) {
		p.finish(err)
		return
	}
	p.logOf(err).Warn("an activity is paused until Temporal responds; if this worker stops first, resume it with `temporal activity unpause`")
	go func() { p.finish(untilAnswered(p.unpause)) }()
}

func (p ownPause) unpause(ctx context.Context) error { return p.server.unpause(ctx, p.jitter) }

// finish acts on the final result of the request to unpause. It does not block.
func (p ownPause) finish(err error) {
	switch {
	case isRejection(err), errors.Is(err, errClientClosed):
		p.logOf(err).Error("an activity stays paused; resume it with `temporal activity unpause`")
	case err == nil && !p.isReported:
		go func() { _ = untilAnswered(p.restartTimers) }()
	}
}

// restartTimers makes sure that the attempt times out if its result has not reached the server. The server drops the
// timers that fire during a pause, and creates new ones only when the options are updated. An attempt that has ended
// gets no update, because that could expire the schedule-to-start timeout of its retry.
func (p ownPause) restartTimers(ctx context.Context) error {
	if p.server.isClosed() {
		return errClientClosed
	}
	watcher := Watcher{server: p.server, attempt: p.attempt}
	state, err := watcher.state(ctx)
	if state == ended && !isRejection(err) { // the state is also ended if the request has failed
		return err
	}
	_, err = p.server.getOptions(ctx)
	return err
}

func (p ownPause) logOf(err error) *slog.Logger {
	return p.logger.With("op", "activity", "workflow_id", p.server.execution.GetWorkflowId(), "activity_id", p.server.activityID, "error", err)
}

// untilAnswered makes a request until it succeeds or has a final error, however long that takes.
func untilAnswered(request func(context.Context) error) error {
	for delay := time.Second; ; delay = min(2*delay, maxUnpauseBackoff) {
		if err := withRequestTimeout(request); err == nil || isFinal(err) {
			return err
		}
		backoff.Sleep(context.Background(), backoff.Jitter(delay))
	}
}

func withRequestTimeout(request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return request(ctx)
}
