package limitadmin

import (
	"context"
	"sync/atomic"
	"time"
)

// After a failure, a Preview waits for a backoff, which doubles from minListBackoff to maxListBackoff. A screen waits
// at least 2 s between reads anyway, so the backoff delays it only from the third failure on.
const (
	minListBackoff = time.Second
	maxListBackoff = 16 * time.Second
)

// Preview lists the limits for a screen, again and again. It does not wait for a long scan: a later List adds what the
// scan has found. Calls of List must not overlap.
type Preview struct {
	list    func(context.Context) ([]Status, error)
	missing atomic.Pointer[scan] // the running or failed scan that left the last result incomplete, or nil

	err     error // the error of the last call of list
	backoff time.Duration
	retryAt time.Time
}

// NewPreview returns a Preview of list, which is Plugin.Limits or a program's function. The Preview can skip the wait
// for a scan only if list passes its context on to a Lister. Otherwise every result is complete.
func NewPreview(list func(context.Context) ([]Status, error)) *Preview { return &Preview{list: list} }

// List returns the limits. During the backoff after a failure, it returns the same error without any I/O.
func (p *Preview) List(ctx context.Context) ([]Status, error) {
	if time.Now().Before(p.retryAt) {
		return nil, p.err
	}
	all, err := p.list(context.WithValue(ctx, previewKey{}, p))
	if err != nil {
		p.err = err
		p.backoff = min(max(2*p.backoff, minListBackoff), maxListBackoff)
		p.retryAt = time.Now().Add(p.backoff)
		return nil, err
	}
	p.backoff = 0
	return all, nil
}

// IsPartial reports whether the last result may lack limits, because the scan was still running or had failed. It may be
// called during a List.
func (p *Preview) IsPartial() bool { return p.missing.Load() != nil }

// ScanFailed reports whether the last result is partial and the scan that would complete it has failed. It may be
// called during a List.
func (p *Preview) ScanFailed() bool {
	missing := p.missing.Load()
	return missing != nil && missing.hasFailed()
}

// AwaitScan waits for the scan that would complete a partial result, and returns the error of the scan or of ctx.
func (p *Preview) AwaitScan(ctx context.Context) error { return p.missing.Load().await(ctx) }
