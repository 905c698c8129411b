package openworkflows

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/uses"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// Options are the resources and settings of a Keeper. All except WorkflowID are required.
type Options struct {
	Redis     redis.UniversalClient
	Space     keys.Space // with the channel prefix
	Store     *redisstate.Store
	Publisher *notifier.BackgroundPublisher
	Clients   *Clients
	Logger    *slog.Logger
	Age       *telemetry.SweepAge

	FixedTTL   bool // configs are not kept
	PayloadTTL time.Duration
	// WorkflowID returns the id under which events are published. Defaults to Temporal's id.
	WorkflowID func(temporalWorkflowID string) string
	// Queues returns the task queues whose workflows this process runs.
	Queues func() []string
}

// Keeper records what workflows use, and takes part in the sweeps. It is safe for concurrent use.
type Keeper struct {
	*uses.Recorder
	options Options

	stop     context.CancelFunc
	sweeping sync.WaitGroup
}

// Start returns a Keeper, and makes the store record its uses. Call it before the store is first used.
func Start(o Options) *Keeper {
	k := &Keeper{options: o}
	k.Recorder = uses.NewRecorder(uses.Records{Client: o.Redis, Space: o.Space, TTL: private.Of(o.Store).TTL}, k.extend, o.Logger)
	if !o.FixedTTL {
		*private.Of(o.Store).Recorder = k.Recorder
	}

	var ctx context.Context
	ctx, k.stop = context.WithCancel(telemetry.OfPlugin(context.Background()))
	for _, j := range k.jobs() {
		k.sweeping.Go(func() { (&turns{keeper: k, job: j}).run(ctx) })
	}
	return k
}

// jobs returns the kinds of sweeps.
func (k *Keeper) jobs() []job {
	retention := private.Of(k.options.Publisher).Retention
	return []job{
		{name: "runs", interval: intervalFor(min(k.TTL, retention, k.options.PayloadTTL)), sweep: k.sweepRuns, isWanted: k.wantsRelisting},
		{name: "schedules", interval: intervalFor(min(k.TTL, k.options.PayloadTTL)), sweep: k.sweepSchedules},
	}
}

// Stop stops the sweeps, and drops the uses that Flush has not written.
func (k *Keeper) Stop() {
	k.stop()
	k.Recorder.Stop()
}

// Wait waits for the goroutines of a stopped Keeper, but at most a second, because a codec or Redis client of the program's
// may hang.
func (k *Keeper) Wait() {
	done := make(chan struct{})
	go func() {
		defer close(done)
		k.Recorder.Wait()
		k.sweeping.Wait()
	}()
	select {
	case <-done:
	case <-time.After(time.Second):
	}
}

// RunOf converts the SDK's type.
func RunOf(e workflow.Execution) uses.Run { return uses.Run{Workflow: e.ID, ID: e.RunID} }

// KeepRefs keeps the configs whose references a run has received. It does not block. A nil Keeper does nothing.
func (k *Keeper) KeepRefs(run uses.Run, refs ...redisstate.Ref) {
	if k == nil || k.options.FixedTTL {
		return
	}
	for _, ref := range refs {
		k.Received(run, uses.Config(ref.ID, string(ref.Digest)))
	}
}

// RecordRefs is KeepRefs for a replay. It extends nothing, because a query replays closed runs too.
func (k *Keeper) RecordRefs(run uses.Run, refs ...redisstate.Ref) {
	for _, ref := range refs {
		if u := uses.Config(ref.ID, string(ref.Digest)); !k.options.FixedTTL && u.IsValid() {
			k.Used(run, u)
		}
	}
}

// maxPerTrip bounds the keys that one round trip extends.
const maxPerTrip = 1000

// extend gives values their whole TTL again. For a config, it extends both the content with the digest and the current
// content of the id, because a workflow may read either.
func (k *Keeper) extend(ctx context.Context, values []uses.Use) (failure error) {
	for part := range slices.Chunk(values, maxPerTrip) {
		var configs []redisstate.Key
		errKeys := k.send(ctx, func(p redis.Pipeliner) {
			for _, u := range part {
				if u.Key != "" {
					p.Do(ctx, "pexpire", u.Key, u.TTL.Milliseconds(), "gt")
				} else if !k.options.FixedTTL {
					configs = append(configs, redisstate.ID(u.ConfigID), redisstate.Key{ID: u.ConfigID, Digest: redisstate.Digest(u.Digest)})
				}
			}
		})
		const ownTTL = 0
		_, errConfigs := k.options.Store.Extend(ctx, ownTTL, configs...)
		failure = cmp.Or(failure, errKeys, errConfigs)
	}
	return failure
}

func (k *Keeper) send(ctx context.Context, queue func(redis.Pipeliner)) error {
	return rediserr.Wrap(ctx, "keep the data of open workflows", "uses", batch.Send(ctx, k.Client.Pipelined, queue))
}
