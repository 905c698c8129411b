package doctor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// trialTTL is the TTL of the config and the event of a trial, in case doctor is killed before it deletes them.
const trialTTL = time.Minute

// trial writes, reads back and deletes a real config, lock, permit, hold and event with the code that workers use.
// It finds what no check of settings and permissions can, such as a script that fails on this version of Redis.
type trial struct {
	plugin        *worker.Plugin
	configs       redis.UniversalClient
	locks         *locking.Manager // tryLocks sets it
	lockMasters   []redis.UniversalClient
	space         keys.Space
	channelPrefix string
	name          string // the name of the trial's config, lock and workflow
}

func newTrial(d *doctorCommand, plugin *worker.Plugin, configs *redisstate.Conn, lockMasters []*redisstate.Conn, space keys.Space) *trial {
	t := &trial{plugin: plugin, configs: configs.Client(), space: space, channelPrefix: d.ChannelPrefix, name: doctorName + "-" + rand.Text()}
	if len(lockMasters) == 0 {
		lockMasters = []*redisstate.Conn{configs}
	}
	for _, master := range lockMasters {
		t.lockMasters = append(t.lockMasters, master.Client())
	}
	return t
}

// try runs one part of a trial, and adds its finding. success is the text if it passes.
func try(ctx context.Context, d *doctorCommand, server, check string, part func(context.Context) error, success string) (passed bool) {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	if err := part(ctx); err != nil {
		d.add(statusFail, server, check, "a test %s failed, and so would those of workers: %v", check, err)
		return false
	}
	d.add(statusOK, server, check, "%s", success)
	return true
}

// cleanUp calls remove, even if ctx is done. If remove fails and *err is nil, cleanUp stores the error in *err.
func cleanUp(ctx context.Context, err *error, remove func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	if removeErr := remove(ctx); removeErr != nil && *err == nil {
		*err = fmt.Errorf("delete it: %w", removeErr)
	}
}

func (t *trial) config(ctx context.Context) (err error) {
	store, err := t.plugin.Store(ctx)
	if err != nil {
		return err
	}
	defer cleanUp(ctx, &err, func(ctx context.Context) error {
		_, err := store.DeleteWorkflow(ctx, t.name) // does not delete the workflow's index, so the next line does
		return errors.Join(err, t.configs.Del(ctx, t.space.WorkflowIndex(t.name)).Err())
	})

	refs, err := store.Set(ctx, redisstate.Entry{ID: t.name, Workflow: t.name, Value: map[string]string{"by": t.name}, TTL: trialTTL})
	if err != nil {
		return err
	}
	read, err := store.Get(ctx, redisstate.ID(t.name)) // by id, since a read by reference is served from memory
	if err != nil {
		return err
	}
	if read.Ref != refs[0] {
		return errors.New("a read returned other content than was saved; check what stands between this machine and Redis")
	}
	return nil
}

// tryLocks runs the parts of a trial that need the lock masters, up to the first that fails.
func tryLocks(ctx context.Context, d *doctorCommand, server string, t *trial) {
	locks, err := t.plugin.Locks(ctx)
	if err != nil {
		d.add(statusFail, server, "lock", "%v", err)
		return
	}
	t.locks = locks
	passed := try(ctx, d, server, "lock", t.lock, "acquired a lock, renewed it and released it") &&
		try(ctx, d, server, "permit", t.permit, "acquired a permit of a limit and released it") &&
		try(ctx, d, server, "hold", t.hold, "held a lock as a workflow does, checked it and released it")
	cleanUp(ctx, &err, t.deleteLocks)
	if passed && err != nil {
		d.add(statusFail, server, "cleanup", "a test lock is left to expire: %v", err)
	}
}

func (t *trial) lock(ctx context.Context) error {
	lease, err := t.locks.Acquire(ctx, t.name)
	if err != nil {
		return err
	}
	if err := lease.Renew(ctx); err != nil { // succeeds only if Redis has the lock with this lease's token
		return err
	}
	return lease.Release(ctx)
}

// permit acquires and releases a permit of a limit that was lowered from 2 to 1. This tests whether Redis lets scripts
// read undeclared keys: the acquire script reads the second permit's key without declaring it. If that read fails, the
// script counts the second permit as taken, and grants nothing.
func (t *trial) permit(ctx context.Context) error {
	lease, err := t.locks.Acquire(ctx, t.name, locking.WithPlaces(1), locking.WithHighestPlace(2), locking.WithWait(0))
	if errors.Is(err, locking.ErrNotAcquired) {
		return errors.New("a free permit was not granted; scripts must be allowed to read undeclared keys of their slot (docs/managed-redis.md)")
	}
	if err != nil {
		return err
	}
	return lease.Release(ctx)
}

func (t *trial) hold(ctx context.Context) error {
	lease, err := t.locks.Acquire(ctx, t.name)
	if err != nil {
		return err
	}
	holds, claim := private.Of(t.locks), hold.Claim{Name: t.name, ID: t.name}
	if _, err := holds.Keep(ctx, lease, claim, hold.Run{WorkflowID: t.name}); err != nil {
		return err
	}
	if _, err := holds.Find(ctx, claim); err != nil {
		return err
	}
	// The empty Grant makes the release script delete a key that it does not declare, which tests that Redis allows this.
	return holds.Release(ctx, claim, hold.Grant{})
}

func (t *trial) deleteLocks(ctx context.Context) error {
	s, name := t.space, t.name
	// A release can return before all masters have responded. Close waits for the rest, before the keys are deleted.
	errs := []error{t.locks.Close(ctx)}
	for _, master := range t.lockMasters {
		errs = append(errs,
			master.Del(ctx, s.Lock(name), s.Fence(name), s.LockGrant(name), s.LockQueue(name)).Err(),
			master.Del(ctx, s.Hold(name, name)).Err(),
			master.Del(ctx, s.Place(name, 1), s.PlaceFence(name, 1), s.PlaceGrant(name, 1), s.LimitQueue(name)).Err())
	}
	return errors.Join(errs...)
}

// event publishes an event and receives it. It uses a key prefix of its own inside the workers' prefix, so that
// their subscribers and lists of workflows do not show it.
func (t *trial) event(ctx context.Context) (err error) {
	space, err := keys.NewSpace(t.space.Namespace()+":doctor", t.channelPrefix)
	if err != nil {
		return err
	}
	quiet := slog.New(slog.DiscardHandler)
	hub, err := notifier.NewSubscriber(t.configs, notifier.SubscriberOptions{
		Namespace: space.Namespace(), ChannelPrefix: t.channelPrefix, Logger: quiet, Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		return err
	}
	defer func() { _ = hub.Close() }()
	publisher, err := notifier.NewPublisher(t.configs, notifier.PublisherOptions{
		Namespace: space.Namespace(), ChannelPrefix: t.channelPrefix, Logger: quiet, Registerer: prometheus.NewRegistry(), Retention: trialTTL,
	})
	if err != nil {
		return err
	}
	// Stop the publisher's memory cleanup, which could delete the events of real workflows if Redis is nearly full.
	private.Of(publisher).Memory.Stop()
	defer cleanUp(ctx, &err, func(ctx context.Context) error {
		closeErr := publisher.Close(ctx) // before the deletes, because Close still writes to the index of workflows
		log := space.Events(t.name)
		return errors.Join(closeErr,
			t.configs.Del(ctx, log.All()...).Err(),
			t.configs.ZRem(ctx, space.Active(), t.name).Err())
	})
	return t.publishAndReceive(ctx, publisher, hub)
}

func (t *trial) publishAndReceive(ctx context.Context, publisher *notifier.BackgroundPublisher, hub *notifier.Hub) error {
	subscription, err := hub.Subscribe(ctx, t.name)
	if err != nil {
		return err
	}
	id, err := publisher.Append(ctx, notifier.Event{Kind: notifier.KindStatus, WorkflowID: t.name, RunID: t.name, Status: notifier.StatusRunning})
	if err != nil {
		return err
	}
	for received := range subscription.Events() { // until ctx is done
		if received.ID == id {
			return nil
		}
	}
	return errors.New("it was accepted, but did not reach a subscriber within --timeout; check what stands between this machine and Redis")
}
