package activities

import (
	"context"
	"errors"

	"github.com/compozy/temporal-redis/redisstate"
)

// ErrNoSession means that no workflow scheduled the activity, or that its worker is closing.
var ErrNoSession = errors.New("the activity has no session; only activities of a workflow have one")

// Session returns the session of the workflow run: values that its activities share, outside of Temporal's history. A
// reset, a continue-as-new or another run of the same workflow id starts with an empty session. Read and write values
// with [redisstate.SessionGet], Session.Set and the other session functions of package redisstate. Errors:
// [ErrNoSession], [ErrNoPlugin].
func Session(ctx context.Context) (*redisstate.Session, error) {
	if session, ok := redisstate.SessionFromContext(ctx); ok {
		return session, nil
	}
	return nil, missing(ctx, "session", ErrNoSession)
}
