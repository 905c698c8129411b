package pgstate

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/jackc/pgx/v5"
)

// Claimant is the part of a lease that Guard needs. *locking.Lease implements it.
type Claimant interface {
	Resource() string
	Fence() uint64
	ID() string
}

// ErrStaleFence means that a later lease has already written, or another lease with the same
// fencing token. The caller has lost its lease, perhaps without noticing.
var ErrStaleFence = errors.New("pgstate: a later lease has already written")

// StaleFenceError is an ErrStaleFence with both fencing tokens: the token of the caller's lease and
// the higher or equal one in the database.
type StaleFenceError struct {
	Resource      string
	Fence, Stored uint64
}

// Error implements error.
func (e *StaleFenceError) Error() string {
	return fmt.Sprintf("%v: this lease has fencing token %d, but the database has %d", ErrStaleFence, e.Fence, e.Stored)
}

// Is makes errors.Is match ErrStaleFence.
func (*StaleFenceError) Is(target error) bool { return target == ErrStaleFence }

var errPermit = errors.New("pgstate: a permit cannot guard a write, because its limit has other holders; use a lock")

var errNoLease = errors.New("pgstate: there is no lease to guard the write; schedule the activity with WithLock, or inside RunLocked")

const (
	storeFence = `INSERT INTO fences AS f (resource, fence, owner) VALUES ($1, $2, $3)
		ON CONFLICT (resource) DO UPDATE SET fence = EXCLUDED.fence, owner = EXCLUDED.owner
		WHERE f.fence < EXCLUDED.fence OR (f.fence = EXCLUDED.fence AND f.owner = EXCLUDED.owner)
		RETURNING fence`
	selectFence = `SELECT fence FROM fences WHERE resource = $1`
)

// Guard returns a *StaleFenceError if a later lease of the resource has already written. Otherwise
// it stores this lease's fencing token inside the transaction. It also rejects a token that another
// lease has already stored, and a nil lease.
//
// Call it first in the transaction, before reading the rows to change. A holder that lost its lease
// can write until the next holder has called Guard. Guard locks the token's row until the
// transaction ends, so the transactions of two holders run one after the other. Set PostgreSQL's
// idle_in_transaction_session_timeout, or a holder that freezes or vanishes can block the others for hours.
func Guard(ctx context.Context, tx pgx.Tx, lease Claimant) error {
	if value := reflect.ValueOf(lease); !value.IsValid() || (value.Kind() == reflect.Pointer && value.IsNil()) {
		return errNoLease // locking.FromContext returns a nil *Lease
	}
	permit, ok := lease.(interface{ Place() int })
	if ok && permit.Place() > 0 {
		return errPermit
	}
	var stored uint64
	err := tx.QueryRow(ctx, storeFence, lease.Resource(), lease.Fence(), lease.ID()).Scan(&stored)
	if err == nil {
		return nil
	}
	if !errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("pgstate: check fencing token: %w", err)
	}
	// The row has a higher token, or the same token from another lease.
	if err := tx.QueryRow(ctx, selectFence, lease.Resource()).Scan(&stored); err != nil {
		return fmt.Errorf("pgstate: check fencing token: %w", err)
	}
	return &StaleFenceError{Resource: lease.Resource(), Fence: lease.Fence(), Stored: stored}
}
