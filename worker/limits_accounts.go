package worker

import (
	"context"
	"errors"

	"github.com/compozy/temporal-redis/internal/accounts"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/redisstate"
)

// maxListedAccounts is how many accounts Plugin.Limits lists at most. It lists those that expire last, so idle
// accounts with long windows can hide a busy one.
const maxListedAccounts = 200

// listAccounts returns a LimitStatus for each account at a model provider. If the Redis user's ACL denies access to the
// accounts, it returns an empty list and no error.
func (p *Plugin) listAccounts(ctx context.Context) ([]LimitStatus, error) {
	client, space, err := p.redisAndKeys(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := accounts.NewAdmin(client, space).List(ctx, maxListedAccounts)
	if errors.Is(err, redisstate.ErrDenied) {
		return nil, nil
	}
	all := make([]LimitStatus, len(listed))
	for i, account := range listed {
		all[i] = limitOfAccount(account)
	}
	return all, err
}

func limitOfAccount(a accounts.Status) LimitStatus {
	s := LimitStatus{
		Kind:    limits.Account,
		Name:    a.Name,
		Waiters: a.Waiters,
		Account: &limitadmin.AccountStatus{Cause: a.Cause, DrainsAt: a.DrainsAt},
	}
	if !a.PausedUntil.IsZero() {
		s.Reason, s.NotBefore, s.BackoffUntil = limits.Backoff, a.PausedUntil, a.PausedUntil
	}
	for _, b := range a.Buckets {
		bucket := limitadmin.Bucket{Name: b.Name, Left: b.Left, Size: b.Size, PerMinute: b.PerMinute}
		s.Account.Buckets = append(s.Account.Buckets, limitadmin.WithReset(bucket, b.ResetsAt))
	}
	return s
}

// resumeAccounts resumes the accounts that match name, and reports whether there were any.
func resumeAccounts(ctx context.Context, admin *accounts.Admin, name string) (resumed bool, _ error) {
	found, err := admin.Find(ctx, name)
	if err != nil {
		return false, err
	}
	for _, account := range found {
		if _, err := admin.Resume(ctx, account.ID); err != nil {
			return resumed, err
		}
		resumed = true
	}
	return resumed, nil
}
