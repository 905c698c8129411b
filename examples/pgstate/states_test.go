package pgstate

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/redisstate"
)

// notSentError claims that nothing was sent. pgx 5.10 also returns such an error after a lost reply.
type notSentError struct{ error }

func (notSentError) SafeToRetry() bool { return true }

func TestCommitError_distinguishes_a_rollback_from_an_unknown_outcome(t *testing.T) {
	t.Parallel()
	server := func(severity, code string) error {
		return &pgconn.PgError{SeverityUnlocalized: severity, Severity: "FEHLER", Code: code}
	}
	for name, test := range map[string]struct {
		err        error
		rolledBack bool
	}{
		"COMMIT answered by ROLLBACK":   {pgx.ErrTxCommitRollback, true},
		"a deferred constraint":         {server("ERROR", "23503"), true},
		"pgx says that it sent nothing": {notSentError{context.Canceled}, false},
		"a shutdown":                    {server("FATAL", "57P01"), false},
		"a pooler that lost the server": {server("ERROR", "08006"), false},
		"completion unknown":            {server("ERROR", "40003"), false},
		"the connection was lost":       {io.ErrUnexpectedEOF, false},
	} {
		err := commitError(test.err)
		rolledBack, unknown := errors.Is(err, redisstate.ErrRolledBack), errors.Is(err, ErrCommitUnknown)
		if !errors.Is(err, test.err) || rolledBack != test.rolledBack || unknown == rolledBack {
			t.Errorf("%s: got %v; want ErrRolledBack: %v", name, err, test.rolledBack)
		}
	}
}

// permitLease is a lease that holds a permit.
type permitLease struct{ Claimant }

func (permitLease) Place() int { return 3 }

func TestGuard_rejects_a_nil_lease(t *testing.T) {
	t.Parallel()
	missing, _ := locking.FromContext(t.Context())
	for _, lease := range []Claimant{nil, missing} {
		if err := Guard(t.Context(), nil, lease); !errors.Is(err, errNoLease) {
			t.Errorf("got %v for %#v; want %v", err, lease, errNoLease)
		}
	}
}

func TestGuard_rejects_a_permit(t *testing.T) {
	t.Parallel()
	if err := Guard(t.Context(), nil, permitLease{}); !errors.Is(err, errPermit) {
		t.Errorf("got %v; want %v", err, errPermit)
	}
}
