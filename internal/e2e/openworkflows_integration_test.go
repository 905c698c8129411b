//go:build integration

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/uses"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// These tests let no data expire, so they do not depend on the machine's speed. They cut the TTL of a key, and wait until
// a sweep has restored it.

// sweepingOften gives the plugin a namespace of its own, and a sweep each second. Configs and events keep their TTL of a day.
func sweepingOften(o *worker.Options) {
	o.Redis.Namespace, o.ExternalPayloads.TTL = newID(), 4*time.Second
}

// kept observes the keys of a plugin.
type kept struct {
	*setup
	keys.Space
	redis redis.UniversalClient
}

func observe(t *testing.T, s *setup, namespace string) kept {
	t.Helper()
	rdb, _, err := s.plugin.Redis(t.Context())
	must(t, err)
	space, err := keys.NewSpace(namespace, "")
	must(t, err)
	return kept{s, space, rdb}
}

func inNamespace(name string) option { return func(o *worker.Options) { o.Redis.Namespace = name } }

// cut leaves keys only ten minutes.
func (k kept) cut(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		testinfra.Eventually(t, name+" exists", func() bool { return k.redis.Expire(t.Context(), name, 10*time.Minute).Val() })
	}
}

func (k kept) isExtended(name string) bool {
	return k.redis.PTTL(context.Background(), name).Val() > time.Hour
}

// wantKept checks that keys are extended again and again.
func (k kept) wantKept(t *testing.T, names ...string) {
	t.Helper()
	for range 3 { // a client and a worker may each extend a reference when they receive it
		k.cut(t, names...)
		for _, name := range names {
			testinfra.Eventually(t, name+" is extended", func() bool { return k.isExtended(name) })
		}
	}
}

// metric returns the value of a series in /metrics.
func (s *setup) metric(t *testing.T, series string) float64 {
	t.Helper()
	_, metrics := s.get(t, "/metrics")
	match := regexp.MustCompile("\n" + regexp.QuoteMeta(series) + " (.*)\n").FindStringSubmatch(metrics)
	if match == nil {
		t.Fatalf("there is no metric %s", series)
	}
	value, err := strconv.ParseFloat(match[1], 64)
	must(t, err)
	return value
}

// waiting is the argument of waitWith. Its references are hidden in Plain, so that only the step under test reveals them.
type waiting struct {
	Step   string
	Prompt *redisstate.Ref
	Plain  string // "<digest> <id>"
	Other  string // a workflow id
	Large  string
}

func (w waiting) ref() redisstate.Ref {
	digest, id, _ := strings.Cut(w.Plain, " ")
	return redisstate.Ref{ID: id, Digest: redisstate.Digest(digest)}
}

// failLaterAfter is longer than a plugin with a TTL of 16 s remembers a use.
const failLaterAfter = 2 * time.Second

// waitWith is a workflow that takes one step, and then waits for the signal "end".
func waitWith(ctx workflow.Context, w waiting) (_ *redisstate.Ref, err error) {
	options := attempts(withSpare)
	options.ActivityID = "step"
	ctx, ref := workflow.WithActivityOptions(ctx, options), w.ref()
	must := func(f workflow.Future) { err = errors.Join(err, f.Get(ctx, nil)) }
	const withoutWorker = "nobody polls this"
	switch w.Step {
	case "save", "read", "result", "large result", "completed by another":
		must(workflow.ExecuteActivity(ctx, "use", w))
	case "backlog":
		workflow.ExecuteActivity(interceptors.WithConfig(workflow.WithTaskQueue(ctx, withoutWorker), ref), "use", w)
	case "update":
		err = workflow.SetUpdateHandler(ctx, "update", func(workflow.Context, redisstate.Ref) error { return nil })
	case "return":
		return &ref, nil
	case "child's result":
		must(workflow.ExecuteChildWorkflow(ctx, waitWith, waiting{Step: "return", Plain: w.Plain}))
	case "abandoned child":
		options := workflow.ChildWorkflowOptions{WorkflowID: w.Other, TaskQueue: withoutWorker, ParentClosePolicy: enums.PARENT_CLOSE_POLICY_ABANDON}
		must(workflow.ExecuteChildWorkflow(workflow.WithChildOptions(ctx, options), waitWith, waiting{Prompt: &ref}).GetChildWorkflowExecution())
		return nil, err
	case "next run":
		return nil, workflow.NewContinueAsNewError(workflow.WithWorkflowTaskQueue(ctx, withoutWorker), waitWith, waiting{Prompt: &ref})
	case "signal a child":
		options := workflow.ChildWorkflowOptions{WorkflowID: w.Other, TaskQueue: withoutWorker, ParentClosePolicy: enums.PARENT_CLOSE_POLICY_ABANDON}
		must(workflow.ExecuteChildWorkflow(workflow.WithChildOptions(ctx, options), waitWith, waiting{}).SignalChildWorkflow(ctx, "prompt", ref))
		return nil, err
	case "signal another":
		must(workflow.SignalExternalWorkflow(ctx, w.Other, "", "prompt", ref))
		return nil, err
	case "fail later":
		return nil, errors.Join(workflow.Sleep(ctx, failLaterAfter), errors.New("again"))
	case "retry":
		if workflow.GetInfo(ctx).Attempt == 1 {
			return nil, errors.New("again")
		}
	}
	workflow.GetSignalChannel(ctx, "end").Receive(ctx, nil)
	return nil, err
}

func useInActivity(ctx context.Context, w waiting) (any, error) {
	store, err := activities.Store(ctx)
	if err != nil {
		return nil, err
	}
	metadata, _ := store.(redisstate.MetadataStore)
	switch w.Step {
	case "result":
		return w.ref(), nil
	case "completed by another":
		return nil, activity.ErrResultPending
	case "large result":
		return strings.Repeat("r", 20_000), nil
	case "read":
		_, errOne := store.Get(ctx, redisstate.ID("read"))
		_, errMany := store.GetMany(ctx, redisstate.ID("read with others"))
		return nil, errors.Join(errOne, errMany, onlyError(metadata.Metadata(ctx, "read")))
	}
	session, err := activities.Session(ctx)
	if err != nil {
		return nil, err
	}
	_, err = store.Set(ctx, redisstate.Entry{ID: "saved", Value: activity.GetInfo(ctx).ActivityID})
	return nil, errors.Join(err, metadata.SetMetadata(ctx, "saved", nil, 0), session.Set(ctx, "file", 17))
}

func (s *setup) serveWaiting(t *testing.T, o sdkworker.Options) {
	t.Helper()
	s.startWorker(t, o, func(r sdkworker.Registry) {
		r.RegisterWorkflow(waitWith)
		register(r, "use", useInActivity)
	})
}

// startWaiting starts waitWith, and terminates it with the test.
func (s *setup) startWaiting(ctx context.Context, t *testing.T, o client.StartWorkflowOptions, w waiting) client.WorkflowRun {
	t.Helper()
	o.ID = cmp.Or(o.ID, newID())
	s.terminateAtEnd(t, o.ID)
	return s.startWith(ctx, t, o, waitWith, w)
}

func (s *setup) terminateAtEnd(t *testing.T, id string) {
	t.Cleanup(func() { _ = s.client.TerminateWorkflow(context.Background(), id, "", "the test is over") })
}

// Promise: open-workflows-keep-data
func TestOpenWorkflowsKeepTheirData(t *testing.T) {
	t.Parallel()
	ctx, namespace := testContext(t), newID()
	s := newSetup(t, redistest.Shared(t).URL(), sweepingOften, inNamespace(namespace))
	k, none := observe(t, s, namespace), client.StartWorkflowOptions{}
	s.serveWaiting(t, sdkworker.Options{})
	plain, backlog := &setup{client: newPlainSetup(t).client, queue: s.queue}, &setup{client: s.client, queue: newID()}

	var names []string
	save := func(id string) redisstate.Ref {
		names = append(names, k.Config(id))
		return s.save(ctx, t, redisstate.Entry{ID: id, Value: id})[0]
	}
	hide := func(step, other string) waiting {
		ref := save(step)
		return waiting{Step: step, Plain: string(ref.Digest) + " " + ref.ID, Other: other}
	}
	signal := func(from, to *setup, id string) {
		must(t, from.client.SignalWorkflow(ctx, to.startWaiting(ctx, t, none, waiting{}).GetID(), "", "prompt", save(id)))
	}

	plain.startWaiting(ctx, t, none, waiting{Prompt: new(save("argument"))})
	backlog.startWaiting(ctx, t, none, waiting{Prompt: new(save("argument without a worker"))})
	signal(plain, s, "signal")
	signal(s, backlog, "signal without a worker")
	for _, step := range []string{"result", "backlog", "child's result", "next run"} {
		s.startWaiting(ctx, t, none, hide(step, ""))
	}
	for _, step := range []string{"abandoned child", "signal a child"} {
		child := newID()
		s.terminateAtEnd(t, child)
		s.startWaiting(ctx, t, none, hide(step, child))
	}
	pending := hide("completed by another", "")
	pendingID := s.startWaiting(ctx, t, none, pending).GetID()
	testinfra.Eventually(t, "the activity is completed", func() bool {
		return plain.client.CompleteActivityByID(ctx, client.DefaultNamespace, pendingID, "", "step", pending.ref(), nil) == nil
	})
	s.startWaiting(ctx, t, none, hide("signal another", backlog.startWaiting(ctx, t, none, waiting{}).GetID()))
	_, err := s.client.UpdateWorkflow(ctx, client.UpdateWorkflowOptions{
		WorkflowID: s.startWaiting(ctx, t, none, waiting{Step: "update"}).GetID(), UpdateName: "update", Args: []any{save("update")},
		WaitForStage: client.WorkflowUpdateStageCompleted,
	})
	must(t, err)
	both := newID()
	s.terminateAtEnd(t, both)
	_, err = s.client.SignalWithStartWorkflow(ctx, both, "prompt", save("signal with start"), client.StartWorkflowOptions{TaskQueue: backlog.queue},
		waitWith, waiting{Prompt: new(save("start with signal"))})
	must(t, err)

	owner := newID()
	s.save(ctx, t, redisstate.Entry{ID: "owned", Workflow: owner, Value: 1})
	s.startWaiting(ctx, t, client.StartWorkflowOptions{ID: owner}, waiting{})
	store, err := s.plugin.Store(ctx)
	must(t, err)
	must(t, store.SetMetadata(ctx, "read", nil, 0))
	_, _ = save("read"), save("read with others")
	s.startWaiting(ctx, t, none, waiting{Step: "read"})
	saving := s.startWaiting(ctx, t, none, waiting{Step: "save"})
	ofSaving := []string{k.Config("saved"), k.Metadata("saved"), k.Session(redisstate.ExecutionID(saving.GetID(), saving.GetRunID()))}
	old := save("overwritten")
	s.startWaiting(ctx, t, none, waiting{Prompt: &old})
	s.save(ctx, t, redisstate.Entry{ID: old.ID, Value: "new"})
	k.wantKept(t, slices.Concat(names, ofSaving, k.Events(saving.GetID()).All(),
		[]string{k.Config("owned"), k.Metadata("read"), k.ConfigAt(old.ID, string(old.Digest)), k.Uses(owner)})...)
}

func TestClosedWorkflowsNoLongerKeepTheirData(t *testing.T) {
	t.Parallel()
	ctx, namespace := testContext(t), newID()
	s := newSetup(t, redistest.Shared(t).URL(), sweepingOften, inNamespace(namespace))
	k, none := observe(t, s, namespace), client.StartWorkflowOptions{}
	s.serveWaiting(t, sdkworker.Options{})
	refs := s.save(ctx, t, redisstate.Entry{ID: "open", Value: 1}, redisstate.Entry{ID: "terminated", Value: 1})
	s.startWaiting(ctx, t, none, waiting{Prompt: &refs[0]})
	terminated, completed := s.startWaiting(ctx, t, none, waiting{Prompt: &refs[1]}), s.startWaiting(ctx, t, none, waiting{Step: "save"})
	closed := []string{
		k.Config("terminated"), k.Events(terminated.GetID()).Seq,
		k.Config("saved"), k.Metadata("saved"), k.Session(redisstate.ExecutionID(completed.GetID(), completed.GetRunID())),
	}
	k.cut(t, closed...)

	must(t, s.client.SignalWorkflow(ctx, completed.GetID(), "", "end", nil))
	must(t, newPlainSetup(t).client.TerminateWorkflow(ctx, terminated.GetID(), "", "unseen"))
	testinfra.Eventually(t, "the record is deleted", func() bool { return k.redis.Exists(ctx, k.Uses(completed.GetID())).Val() == 0 })
	testinfra.Eventually(t, "the sweeps pass over the closed workflows", func() bool {
		k.cut(t, closed...)
		k.wantKept(t, k.Config("open"))
		return !slices.ContainsFunc(closed, k.isExtended)
	})
}

// Each run would otherwise lose what was last used over a TTL before Temporal's start time of that run.
func TestLaterRunsKeepWhatTheyInherit(t *testing.T) {
	t.Parallel()
	ctx, namespace := testContext(t), newID()
	s := newSetup(t, redistest.Shared(t).URL(), inNamespace(namespace), func(o *worker.Options) { o.Redis.TTL = 16 * time.Second })
	s.beforeRequests(t, denyLists(nil))
	k := observe(t, s, namespace)
	s.serveWaiting(t, sdkworker.Options{})
	ref := redisstate.Ref{ID: "prompt", Digest: redisstate.Digest(redisstate.DigestPrefix + strings.Repeat("0", 64))}
	lastUse := func(run client.WorkflowRun, member string) float64 {
		return k.redis.ZScore(ctx, k.Uses(run.GetID()), member).Val()
	}

	retry := &temporal.RetryPolicy{InitialInterval: time.Hour}
	retried := s.startWaiting(ctx, t, client.StartWorkflowOptions{RetryPolicy: retry}, waiting{Step: "fail later", Prompt: &ref})
	began := time.Now()
	testinfra.Eventually(t, "the end of the failed run counts as a use", func() bool {
		return lastUse(retried, string(ref.Digest)+" prompt") > float64(began.Add(failLaterAfter/2).UnixMilli())
	})

	reset := s.startWaiting(ctx, t, client.StartWorkflowOptions{}, waiting{})
	var newRunID string
	testinfra.Eventually(t, "the workflow is reset", func() bool {
		const firstTaskCompleted = 4
		response, err := s.client.ResetWorkflowExecution(ctx, &workflowservice.ResetWorkflowExecutionRequest{
			Namespace: client.DefaultNamespace, WorkflowTaskFinishEventId: firstTaskCompleted,
			WorkflowExecution: &commonpb.WorkflowExecution{WorkflowId: reset.GetID()},
		})
		newRunID = response.GetRunId()
		return err == nil
	})
	testinfra.Eventually(t, "the record marks the reset", func() bool { return lastUse(reset, "reset "+newRunID) > 0 })
}

func TestAnActivityWaitsInsteadOfMakingRedisEvict(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := redistest.Start(t, redistest.WithConfig("maxmemory", "8mb"), redistest.WithConfig("maxmemory-policy", "volatile-lru"))
	s, control := newSetup(t, server.URL()), server.ControlClient(t)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) (err error) {
		for i := 0; i < 100 && err == nil; i++ {
			_, err = activities.SaveConfigs(ctx, redisstate.Entry{ID: fmt.Sprint(i), Value: strings.Repeat("x", 100_000)})
		}
		return err
	})
	run := s.start(ctx, t, callActivities, calls{N: 1, Options: attempts(1)})
	s.untilWaiting(ctx, t, 1)
	<-time.After(time.Second) // an attempt that retried its call would publish PAUSED several times meanwhile
	must(t, control.ConfigSet(ctx, "maxmemory", "100mb").Err())
	must(t, run.Get(ctx, nil))

	pauses := slices.DeleteFunc(s.events(ctx, t, run.GetID()), func(ev notifier.Event) bool { return ev.Status != notifier.StatusPaused })
	if evicted := control.InfoMap(ctx, "stats").Item("Stats", "evicted_keys"); evicted != "0" || len(pauses) == 0 || len(pauses) > 3 {
		t.Errorf("got %s evicted keys and %d pauses; want none, and one pause", evicted, len(pauses))
	}
}

func TestANearlyExpiredConfigLastsUntilTheFirstSweep(t *testing.T) {
	t.Parallel()
	ctx, namespace := testContext(t), newID()
	s := newSetup(t, redistest.Shared(t).URL(), inNamespace(namespace))
	s.beforeRequests(t, denyLists(nil))
	k := observe(t, s, namespace)
	refs := s.save(ctx, t, redisstate.Entry{ID: "started", Value: 1}, redisstate.Entry{ID: "created", Value: 1}, redisstate.Entry{ID: "updated", Value: 1})
	names := []string{k.Config("started"), k.Config("created"), k.Config("updated")}
	k.cut(t, names...)
	s.startWaiting(ctx, t, client.StartWorkflowOptions{}, waiting{Prompt: &refs[0]})
	s.schedule(ctx, t, waiting{Prompt: &refs[1]}, waiting{Prompt: &refs[2]})
	must(t, s.plugin.Flush(ctx))
	for _, name := range names {
		if !k.isExtended(name) {
			t.Errorf("%s was not extended", name)
		}
	}

	marking := uses.NewContext(ctx, uses.Run{Workflow: "marking"})
	store, err := s.plugin.Store(ctx)
	must(t, err)
	must(t, onlyError(store.AddMetadata(marking, "once a day", nil, 0)))
	if k.redis.Exists(ctx, k.Uses("marking")).Val() != 0 {
		t.Error("an open workflow would keep a marker from expiring")
	}
}

// schedule creates a paused schedule, and then updates its argument.
func (s *setup) schedule(ctx context.Context, t *testing.T, created, updated waiting) {
	t.Helper()
	action := &client.ScheduleWorkflowAction{TaskQueue: s.queue, Workflow: "waitWith", Args: []any{created}}
	schedule, err := s.client.ScheduleClient().Create(ctx, client.ScheduleOptions{ID: newID(), Action: action, Paused: true})
	must(t, err)
	t.Cleanup(func() { _ = schedule.Delete(context.Background()) })
	must(t, schedule.Update(ctx, client.ScheduleUpdateOptions{DoUpdate: func(in client.ScheduleUpdateInput) (*client.ScheduleUpdate, error) {
		in.Description.Schedule.Action = &client.ScheduleWorkflowAction{TaskQueue: s.queue, Workflow: "waitWith", Args: []any{updated}}
		return &client.ScheduleUpdate{Schedule: &in.Description.Schedule}, nil
	}}))
}

func TestAPluginOnlyOnTheWorkerKeepsWorkflowsAndSchedulesBehindACodec(t *testing.T) {
	t.Parallel()
	ctx, namespace := testContext(t), newID()
	zlib := converter.NewCodecDataConverter(converter.GetDefaultDataConverter(), converter.NewZlibCodec(converter.ZlibCodecOptions{AlwaysEncode: true}))
	var o sdkworker.Options
	const onClient = false
	s := newSetupOn(t, onClient, client.Options{DataConverter: zlib}, &o, sweepingOften, inNamespace(namespace))
	s.serveWaiting(t, o)
	refs := s.save(ctx, t, redisstate.Entry{ID: "argument", Value: 1}, redisstate.Entry{ID: "scheduled", Value: 1}, redisstate.Entry{ID: "result", Value: 1})
	s.startWaiting(ctx, t, client.StartWorkflowOptions{}, waiting{Step: "result", Prompt: &refs[0], Plain: string(refs[2].Digest) + " result"})
	s.schedule(ctx, t, waiting{}, waiting{Prompt: &refs[1]})
	k := observe(t, s, namespace)
	k.wantKept(t, k.Config("argument"), k.Config("scheduled"), k.Config("result"))
}

func TestOpenWorkflowsKeepTheirLargePayloads(t *testing.T) {
	t.Parallel()
	ctx, namespace := testContext(t), newID()
	s := newSetup(t, redistest.Shared(t).URL(), withExternalPayloads, inNamespace(namespace), func(o *worker.Options) { o.Events.Retention = 4 * time.Second })
	k := observe(t, s, namespace)
	s.serveWaiting(t, sdkworker.Options{})
	large := func(letter string) string { return strings.Repeat(letter, 20_000) }
	s.startWaiting(ctx, t, client.StartWorkflowOptions{}, waiting{Step: "large result"})
	backlog := &setup{client: s.client, queue: newID()}
	backlog.startWaiting(ctx, t, client.StartWorkflowOptions{}, waiting{Large: large("a")})

	// The starter of this one stands for a schedule, or an earlier run: it records no use for the workflow.
	starter := dialSetup(t, client.Options{ExternalStorage: s.plugin.ExternalStorage()})
	starter.queue = newID()
	inherited := starter.startWaiting(ctx, t, client.StartWorkflowOptions{RetryPolicy: &temporal.RetryPolicy{InitialInterval: time.Millisecond}},
		waiting{Step: "retry", Large: large("i")})
	must(t, s.plugin.Flush(ctx))
	must(t, k.redis.Del(ctx, k.Uses(inherited.GetID())).Err())
	(&setup{client: s.client, queue: starter.queue}).serveWaiting(t, sdkworker.Options{})

	var names []string
	testinfra.Eventually(t, "three payloads are stored", func() bool {
		names = k.redis.Keys(ctx, namespace+":payloads:config:*").Val()
		return len(names) == 3
	}, func() string { return fmt.Sprint(names) })
	k.wantKept(t, names...)
}

func TestSchedulesKeepTheirLargePayloads(t *testing.T) {
	t.Parallel()
	ctx, namespace := testContext(t), newID()
	s := newSetup(t, redistest.Shared(t).URL(), withExternalPayloads, inNamespace(namespace), func(o *worker.Options) { o.Redis.TTL = 4 * time.Second })
	s.schedule(ctx, t, waiting{}, waiting{Large: strings.Repeat("s", 20_000)})
	k := observe(t, s, namespace)
	names := k.redis.Keys(ctx, namespace+":payloads:config:*").Val()
	if len(names) != 1 {
		t.Fatalf("got the payloads %v; want one", names)
	}
	k.wantKept(t, names...)
}

func TestOpenWorkflowsReturnToTheListAfterAnEmptyRestart(t *testing.T) {
	t.Parallel()
	ctx, server := testContext(t), redistest.Start(t)
	s := newSetup(t, server.URL(), sweepingOften)
	s.queue += ` "\'`
	s.serveWaiting(t, sdkworker.Options{})
	newPlainSetup(t).startWaiting(ctx, t, client.StartWorkflowOptions{}, waiting{})
	id := s.startWaiting(ctx, t, client.StartWorkflowOptions{}, waiting{Step: "save"}).GetID()
	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	testinfra.Eventually(t, "the workflow waits", func() bool {
		states, _ := hub.States(ctx, id)
		return slices.ContainsFunc(states, func(ev notifier.Event) bool { return ev.Final })
	})
	must(t, s.plugin.Flush(ctx)) // without Redis' reply, the worker would send that event again

	server.Kill()
	server.MustRestart(t)
	testinfra.Eventually(t, "only the open workflow is listed, as running", func() bool {
		listed, _ := hub.Recent(ctx, 100)
		states, _ := hub.States(ctx, id)
		return slices.Equal(listed, []string{id}) && len(states) == 1 && states[0].Status == notifier.StatusRunning && states[0].WorkflowType == "waitWith"
	})
}

// The worker buffers the activity's last event, so the new Redis gets a log that says nothing about the workflow itself.
func TestAWorkflowThatWasBusyDuringAnEmptyRestartGetsItsStatusBack(t *testing.T) {
	t.Parallel()
	ctx, server := testContext(t), redistest.Start(t)
	s := newSetup(t, server.URL(), sweepingOften)
	var maySweep atomic.Bool
	s.beforeRequests(t, denyLists(&maySweep))
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(waitWith)
		register(r, "use", func(ctx context.Context, _ waiting) error {
			defer server.Kill()
			return s.plugin.Flush(ctx)
		})
	})
	id := s.startWaiting(ctx, t, client.StartWorkflowOptions{}, waiting{Step: "result"}).GetID()
	for history := s.client.GetWorkflowHistory(ctx, id, "", true, enums.HISTORY_EVENT_FILTER_TYPE_ALL_EVENT); history.HasNext(); {
		ev, err := history.Next()
		must(t, err)
		if ev.GetEventType() == enums.EVENT_TYPE_ACTIVITY_TASK_COMPLETED {
			break
		}
	}
	server.MustRestart(t)
	testinfra.Eventually(t, "the buffered event is sent", func() bool { return s.plugin.Flush(ctx) == nil })
	maySweep.Store(true)

	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	var shown notifier.Workflow
	testinfra.Eventually(t, "the workflow is shown as running, with its type and its task", func() bool {
		states, _ := hub.States(ctx, id)
		shown = notifier.Workflow{}
		for _, ev := range states {
			shown.Apply(ev)
		}
		return shown.Status == notifier.StatusRunning && shown.Reason == "" && shown.Type == "waitWith" && len(shown.Tasks) == 1
	}, func() string {
		return fmt.Sprintf("%s %q, type %q, %d tasks", shown.Status, shown.Reason, shown.Type, len(shown.Tasks))
	})
}

// denyLists denies the listing of workflows, unless isAllowed is set. It may be nil.
func denyLists(isAllowed *atomic.Bool) requestHook {
	return func(_ context.Context, request any) error {
		isList := is[*workflowservice.ListWorkflowExecutionsRequest](request) || is[*workflowservice.ListSchedulesRequest](request)
		if isList && (isAllowed == nil || !isAllowed.Load()) {
			return serviceerror.NewPermissionDenied("Request unauthorized.", "")
		}
		return nil
	}
}

func TestTheMetricShowsThatTemporalDeniesTheListing(t *testing.T) {
	t.Parallel()
	var isAllowed atomic.Bool
	s := newSetup(t, redistest.Shared(t).URL(), sweepingOften)
	s.beforeRequests(t, denyLists(&isAllowed))
	s.serveWaiting(t, sdkworker.Options{})
	intervals := func() float64 {
		return s.metric(t, "redis_sweep_age_seconds") / s.metric(t, "redis_sweep_interval_seconds")
	}
	testinfra.Eventually(t, "the sweep is overdue", func() bool { return intervals() > 2.5 })
	isAllowed.Store(true)
	testinfra.Eventually(t, "a sweep has completed", func() bool { return intervals() < 1.5 })
}

func TestActivitiesThatLackAConfigAreCounted(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), inNamespace(newID()), func(o *worker.Options) {
		o.Redis.Source = redisstate.SourceFunc(func(_ context.Context, key redisstate.Key) (redisstate.Entry, error) {
			if key.ID != "edited" {
				return redisstate.Entry{}, redisstate.ErrNotFound
			}
			return redisstate.Entry{Value: "other content"}, nil
		})
	})
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		store, _ := activities.Store(ctx)
		return onlyError(store.Get(ctx, redisstate.ID("by id")))
	})
	unknown := redisstate.Digest(redisstate.DigestPrefix + strings.Repeat("0", 64))
	for _, ref := range []redisstate.Ref{{ID: "gone", Digest: unknown}, {ID: "edited", Digest: unknown}, {}} {
		if err := s.run(ctx, t, callActivities, calls{N: 1, Options: attempts(1), Config: ref}); err == nil {
			t.Fatalf("%v: the activity has succeeded", ref)
		}
	}
	for reason, want := range map[string]float64{"not_found": 2, "source_mismatch": 1} {
		if got := s.metric(t, `redis_activity_config_failures_total{reason="`+reason+`"}`); got != want {
			t.Errorf("%s: got %v; want %v", reason, got, want)
		}
	}
}
