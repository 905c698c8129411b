package worker_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/internal/uses"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// tenants is a Redis in which workflows leave data.
type tenants struct {
	t      *testing.T
	redis  *miniredis.Miniredis
	plugin *worker.Plugin
	store  *redisstate.Store
}

func newTenants(t *testing.T, change func(*worker.Options)) *tenants {
	t.Helper()
	f := &tenants{t: t, redis: mini.Start(t)}
	o := optionsFor(f.redis.Addr())
	change(&o)
	f.plugin = newPlugin(t, o)
	var err error
	f.store, err = f.plugin.Store(t.Context())
	testinfra.Must(t, err)
	return f
}

func unchanged(*worker.Options) {}

// runID returns a run id, and childID the id that Temporal generates for a child of that run.
func runID(n int) string   { return fmt.Sprintf("%08d-0000-0000-0000-000000000000", n) }
func childID(n int) string { return runID(n) + "_5" }

func (f *tenants) publish(workflow string, run int, parent string, isFinal bool) {
	f.t.Helper()
	publisher, err := f.plugin.Publisher(f.t.Context())
	testinfra.Must(f.t, err)
	ev := notifier.Event{WorkflowID: workflow, RunID: runID(run), ParentID: parent, Status: notifier.StatusFailed, Final: isFinal}
	testinfra.Must(f.t, errors.Join(publisher.Publish(ev), publisher.Flush(f.t.Context())))
}

func (f *tenants) setSession(workflow string, run int) {
	f.t.Helper()
	sessions, err := f.plugin.Sessions(f.t.Context())
	testinfra.Must(f.t, err)
	session, err := sessions.Open(redisstate.ExecutionID(workflow, runID(run)))
	testinfra.Must(f.t, err)
	testinfra.Must(f.t, session.Set(f.t.Context(), "draft", 1))
}

func (f *tenants) save(id, workflow string, value any) redisstate.Key {
	f.t.Helper()
	refs, err := f.store.Set(f.t.Context(), redisstate.Entry{ID: id, Workflow: workflow, Value: value})
	testinfra.Must(f.t, err)
	return refs[0].Key()
}

// keysOfUsers returns the keys without those that all tenants share.
func (f *tenants) keysOfUsers() []string {
	return slices.DeleteFunc(f.redis.Keys(), func(key string) bool {
		return strings.Contains(key, ":@") || strings.Count(key, ":") == 2
	})
}

// addFamily adds a workflow with descendants, each of which can be found in only one way.
func (f *tenants) addFamily(tenant string, run int) {
	f.publish(tenant+"/parent", run, "", true)
	f.setSession(childID(run), run+1) // has no events
	f.publish(childID(run+1), run+2, childID(run), true)
	f.publish(childID(run+50), run+3, childID(run+1), true) // its parent's run is unknown
	f.publish(childID(run+51), run+4, tenant+"/expired", true)
	f.save(childID(run+3)+"/letter", "", 1) // has only a config
	f.save("letter-of-"+tenant, childID(run+50), 1)
	f.save("letter-of-"+tenant, childID(run+50), 2)
	f.publish(childID(run)+"-named-after-its-parent", run+6, childID(run), true)
	f.publish(childID(run+6), run+7, childID(run)+"-named-after-its-parent", true)
	long := tenant + "/" + strings.Repeat("ü", 400) // the name of its session is a hash
	f.publish(long, run+5, "", true)
	f.setSession(long, run+5)
}

func TestErase_finds_the_rest_wherever_it_was_interrupted(t *testing.T) {
	t.Parallel()
	for allowed, isComplete := 1, false; !isComplete; allowed++ {
		f := newTenants(t, unchanged)
		f.addFamily("acme-2", 100)
		f.publish("acme-2/named-child", 200, "acme/parent", true)
		f.publish(childID(200), 201, "acme-2/named-child", true)
		f.publish("acme", 202, "", false) // its id lacks the slash, but the name of its session has one
		f.setSession("acme", 202)
		want := f.keysOfUsers()
		f.addFamily("acme", 300)

		ctx, interrupt := context.WithCancel(t.Context())
		_, err := f.plugin.Erase(ctx, "acme/", worker.EraseOptions{OnProgress: func(_, deleted int) {
			if deleted >= allowed {
				interrupt()
			}
		}})
		isComplete = ctx.Err() == nil
		interrupt()
		if isComplete && (err != nil || allowed < 10) {
			t.Fatalf("got %v after %d deletions; want success after more", err, allowed)
		}
		_, err = f.plugin.Erase(t.Context(), "acme/", worker.EraseOptions{})
		if got := f.keysOfUsers(); err != nil || !slices.Equal(got, want) {
			t.Fatalf("after an interruption at %d deletions, got %v and the keys\n%q; want\n%q", allowed, err, got, want)
		}
	}
}

func TestErase_in_a_dry_run_reports_the_same_and_deletes_nothing(t *testing.T) {
	t.Parallel()
	f := newTenants(t, unchanged)
	f.addFamily("acme", 100)
	before := f.keysOfUsers()
	dry, err := f.plugin.Erase(t.Context(), "acme/", worker.EraseOptions{DryRun: true})
	if after := f.keysOfUsers(); err != nil || !slices.Equal(after, before) {
		t.Errorf("got %v and the keys %q; want %q", err, after, before)
	}
	wet, err := f.plugin.Erase(t.Context(), "acme/", worker.EraseOptions{})
	if err != nil || !maps.Equal(dry.Deleted, wet.Deleted) || wet.Deleted["configs"] != 3 {
		t.Errorf("got %v in the dry run, and then %v, %v; want the same, with 3 configs", dry.Deleted, wet.Deleted, err)
	}
}

func TestErase_keeps_the_configs_that_others_have_saved_too(t *testing.T) {
	t.Parallel()
	f := newTenants(t, unchanged)
	f.save("prompt", "bolt/1", "shared")
	f.save("default", "acme/1", "first by acme")
	isKept := map[redisstate.Key]bool{
		f.save("prompt", "acme/1", "shared"):          true,
		f.save("default", "", "later by the service"): true,
		f.save("bolt/letter", "acme/1", "for bolt"):   true,
		f.save("letter", "acme/1", "private"):         false,
		f.save("acme/settings", "bolt/1", "private"):  false,
	}
	report, err := f.plugin.Erase(t.Context(), "acme/", worker.EraseOptions{})
	testinfra.Must(t, err)
	for key, want := range isKept {
		_, err := f.store.Get(t.Context(), key) // this process has them in memory
		_, errInRedis := f.store.TTL(t.Context(), key)
		if (err == nil) != want || (errInRedis == nil) != want {
			t.Errorf("%s: got %v, and in Redis %v; want it to be kept: %t", key.ID, err, errInRedis, want)
		}
	}
	if got := strings.Join(report.Expiring, "; "); !strings.Contains(got, "use too (2)") || !slices.Equal(report.OtherConfigs, []string{"default", "letter"}) {
		t.Errorf("got %+v; want the shared configs to be counted, and the deleted ones to be named", report)
	}
}

func TestErase_finds_events_under_other_ids_and_channel_prefixes(t *testing.T) {
	t.Parallel()
	f := newTenants(t, func(o *worker.Options) {
		o.ChannelPrefix, o.WorkflowID = "blue", func(id string) string { return "shop/" + id }
	})
	f.publish("shop/acme/1", 1, "", true)
	f.setSession("acme/1", 1)
	_, err := f.plugin.Erase(t.Context(), "acme/", worker.EraseOptions{})
	if left := f.keysOfUsers(); err != nil || len(left) > 0 {
		t.Errorf("got %v and the keys %q; want none", err, left)
	}

	f.publish("acme/2", 2, "", true)
	f.publish(childID(7), 3, "acme/2", true)
	_, err = newPlugin(t, optionsFor(f.redis.Addr())).Erase(t.Context(), "acme/", worker.EraseOptions{})
	if left := f.keysOfUsers(); err != nil || len(left) > 0 {
		t.Errorf("without the channel prefix, got %v and the keys %q; want none", err, left)
	}
}

func TestErase_takes_a_workflow_without_events_for_open_if_a_run_has_a_record(t *testing.T) {
	t.Parallel()
	f := newTenants(t, unchanged)
	key := f.save("acme/config", "acme/never-started", 1)
	// A read is recorded in the background, so Erase has to flush it.
	_, err := f.store.Get(uses.NewContext(t.Context(), uses.Run{Workflow: "acme/waiting", ID: runID(1)}), key)
	testinfra.Must(t, err)
	if report, _ := f.plugin.Erase(t.Context(), "acme/", worker.EraseOptions{}); !slices.Equal(report.Open, []string{"acme/waiting"}) {
		t.Errorf("got %+v; want a refusal because of acme/waiting", report)
	}
	_, err = f.plugin.Erase(t.Context(), "acme/", worker.EraseOptions{Temporal: knownRuns{}}) // Temporal has forgotten it
	if left := f.keysOfUsers(); err != nil || len(left) > 0 {
		t.Errorf("got %v and the keys %q; want none", err, left)
	}
}

// knownRuns is a Temporal server whose list is out of date.
type knownRuns struct {
	client.Client
	listed    []string
	listError error
	isOpen    map[string]bool
}

func (k knownRuns) ListWorkflow(context.Context, *workflowservice.ListWorkflowExecutionsRequest) (*workflowservice.ListWorkflowExecutionsResponse, error) {
	page := new(workflowservice.ListWorkflowExecutionsResponse)
	for _, id := range k.listed {
		page.Executions = append(page.Executions, &workflowpb.WorkflowExecutionInfo{Execution: &commonpb.WorkflowExecution{WorkflowId: id}})
	}
	return page, k.listError
}

func (k knownRuns) DescribeWorkflowExecution(_ context.Context, id, _ string) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	isOpen, isKnown := k.isOpen[id]
	if !isKnown {
		return nil, serviceerror.NewNotFound("unknown")
	}
	info := new(workflowpb.WorkflowExecutionInfo)
	if !isOpen {
		info.CloseTime = timestamppb.Now()
	}
	return &workflowservice.DescribeWorkflowExecutionResponse{WorkflowExecutionInfo: info}, nil
}

func TestErase_refuses_while_the_tenant_has_open_workflows(t *testing.T) {
	t.Parallel()
	f := newTenants(t, unchanged)
	f.publish("acme/terminated", 1, "", false)
	f.publish("acme/elsewhere", 2, "", false)
	f.publish("bolt/open", 3, "", false)
	f.publish(childID(1), 4, "acme/terminated", false)
	f.setSession(childID(2), 5)
	before := f.keysOfUsers()
	isOpen := map[string]bool{"acme/terminated": false, "acme/closed": false, "acme/silent": true, "ACME/other": true, childID(1): true, childID(2): true}
	for name, test := range map[string]struct {
		temporal client.Client
		open     []string
	}{
		"events alone": {open: []string{childID(1), "acme/elsewhere", "acme/terminated"}},
		"Temporal": {
			temporal: knownRuns{listed: []string{"acme/closed", "acme/silent", "ACME/other"}, isOpen: isOpen},
			open:     []string{childID(1), childID(2), "acme/elsewhere", "acme/silent"},
		},
		"listing is denied": {
			temporal: knownRuns{listError: serviceerror.NewPermissionDenied("no", ""), isOpen: isOpen},
			open:     []string{childID(1), childID(2), "acme/elsewhere"},
		},
		"Temporal fails": {temporal: knownRuns{listError: serviceerror.NewUnavailable("down")}},
	} {
		report, err := f.plugin.Erase(t.Context(), "acme/", worker.EraseOptions{Temporal: test.temporal})
		if err == nil || errors.Is(err, worker.ErrOpenWorkflows) != (test.open != nil) || !slices.Equal(report.Open, test.open) {
			t.Errorf("%s: got %q, %v; want a refusal with %q", name, report.Open, err, test.open)
		}
	}
	if after := f.keysOfUsers(); !slices.Equal(after, before) {
		t.Errorf("got the keys %q; want %q", after, before)
	}
}

func TestErase_needs_a_tenant_and_a_slash(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, testOptions())
	for _, prefix := range []string{"", "/", "acme", "\xff/"} {
		if _, err := plugin.Erase(t.Context(), prefix, worker.EraseOptions{}); !errors.Is(err, worker.ErrInvalidOptions) {
			t.Errorf("%q: got %v; want ErrInvalidOptions", prefix, err)
		}
	}
}
