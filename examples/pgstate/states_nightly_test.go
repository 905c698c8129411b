//go:build integration && nightly

package pgstate

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

func TestChange_returns_if_its_rollback_hangs(t *testing.T) {
	t.Parallel()
	states, proxy := startBehindProxy(t)
	broken := errors.New("broken")
	returned := make(chan error, 1)
	go func() {
		returned <- states.Change(t.Context(), "run", func(context.Context, pgx.Tx) error {
			proxy.BlackHolePresent(faultproxy.Both)
			return broken
		})
	}()
	select {
	case err := <-returned:
		if !errors.Is(err, broken) {
			t.Errorf("got %v; want the error of the function", err)
		}
	case <-time.After(time.Minute):
		t.Errorf("Change still blocks after a minute; want it to return after %v", commitTimeout)
	}
}
