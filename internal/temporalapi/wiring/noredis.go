package wiring

import (
	"context"
	"errors"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/temporalapi/openworkflows"
	"github.com/compozy/temporal-redis/internal/temporalapi/queuelimit"
	"github.com/compozy/temporal-redis/notifier"
)

// NoRedis is a Host that has no resources, and knows of no limit and no failure. It is the host of a replayer, which
// neither runs activities nor publishes. The hosts of tests embed it.
type NoRedis struct{}

var _ Host = NoRedis{}

// Enter implements Host.
func (NoRedis) Enter() (Resources, func(), error) {
	return Resources{}, nil, errors.New("a replayer has no connection to Redis")
}

// GoEnding implements Host.
func (NoRedis) GoEnding(query func(context.Context)) { go query(context.Background()) }

// Publisher implements Host.
func (NoRedis) Publisher() notifier.Publisher { return nil }

// Limits implements Host.
func (NoRedis) Limits() *limits.View { return nil }

// QueueLimit implements Host.
func (NoRedis) QueueLimit(string) (*queuelimit.Pool, bool) { return nil, false }

// Accounts implements Host.
func (NoRedis) Accounts() *accounts.Registry { return nil }

// TemporalNamespace implements Host.
func (NoRedis) TemporalNamespace() string { return "" }

// HidesErrors implements Host.
func (NoRedis) HidesErrors() bool { return false }

// ShowsError implements Host.
func (NoRedis) ShowsError(error) bool { return false }

// NeverReached implements Host.
func (NoRedis) NeverReached(bool) []string { return nil }

// FailingSince implements Host.
func (NoRedis) FailingSince() time.Time { return time.Time{} }

// IsFailing implements Host.
func (NoRedis) IsFailing() bool { return false }

// HasCluster implements Host.
func (NoRedis) HasCluster() bool { return false }

// CheckMasters implements Host.
func (NoRedis) CheckMasters(context.Context) {}

// MasterIsDown implements Host.
func (NoRedis) MasterIsDown(limits.ID) bool { return false }

// AwaitProbes implements Host.
func (NoRedis) AwaitProbes(context.Context) {}

// PollsActivities implements Host.
func (NoRedis) PollsActivities() bool { return true }

// Keeper implements Host.
func (NoRedis) Keeper() *openworkflows.Keeper { return nil }
