//go:build integration && nightly

package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// For each row of the table in docs/acl.md, an activity runs with a config, a lock, a queue limit and events.
func TestWorkerContinuesWithoutTheOptionalCommands(t *testing.T) {
	t.Parallel()
	page, err := redistest.ReadACL("../../docs/acl.md")
	must(t, err)
	rows := regexp.MustCompile("(?m)^\\| `\\+(\\w+)`(, if you have separate lock masters)? \\|").FindAllStringSubmatch(string(page), -1)
	if len(rows) == 0 {
		t.Fatal("docs/acl.md lists no optional commands")
	}

	for _, row := range rows {
		command, hasLockMaster := row[1], row[2] != ""
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			server := redistest.Start(t, redistest.WithUser("worker", "on", ">pw", "~*", "&*", "+@all", "-"+command))
			queue := newID()
			s := newSetup(t, server.URLFor("worker", "pw"), withoutNearCache, func(o *worker.Options) {
				o.QueueLimits = map[string]worker.Limit{queue: {Concurrency: 2, TokensPerMinute: 1000}}
				if hasLockMaster {
					o.LockURLs = []string{redistest.Start(t, redistest.WithUser("locks", "on", ">pw", "~*", "+@all")).URLFor("locks", "pw")}
				}
			})
			s.queue = queue
			s.serve(t, sdkworker.Options{}, succeed)

			run := s.start(ctx, t, callActivities, calls{N: 3, Config: s.saveAnyConfig(ctx, t), Lock: "account", Options: attempts(1)})
			must(t, run.Get(ctx, nil))
			if events := s.events(ctx, t, run.GetID()); events[len(events)-1].Status != notifier.StatusSuccess {
				t.Errorf("got the events %v; want a success at their end", events)
			}
		})
	}
}

func TestThePrintedRuleConfinesAWorkerToItsNamespace(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	page, err := redistest.ReadACL("../../docs/acl.md")
	must(t, err)
	rule := strings.TrimPrefix(regexp.MustCompile(`user acme .*`).FindString(string(page)), "user acme")
	server := redistest.Start(t, redistest.WithUser("acme", strings.Fields(rule)...))
	queue := newID()
	s := newSetup(t, server.URLFor("acme", "SECRET"), withoutNearCache, func(o *worker.Options) {
		o.Redis.Namespace, o.ChannelPrefix = "temporal-redis:acme", "acme"
		o.QueueLimits = map[string]worker.Limit{queue: {Concurrency: 2}}
	})
	s.queue = queue
	s.serve(t, sdkworker.Options{}, succeed)
	run := s.start(ctx, t, callActivities, calls{N: 3, Config: s.saveAnyConfig(ctx, t), Lock: "account", Options: attempts(1)})
	must(t, run.Get(ctx, nil))
	s.events(ctx, t, run.GetID())
	if denials, err := server.ControlClient(t).Do(ctx, "acl", "log").Slice(); err != nil || len(denials) > 0 {
		t.Errorf("got the denials %v, %v; want none", denials, err)
	}

	own, _, err := s.plugin.Redis(ctx)
	must(t, err)
	for _, command := range [][]any{{"get", "temporal-redis:acme2:config:any"}, {"subscribe", "beta:workflow:1"}, {"psubscribe", "workflow:*"}} {
		if err := own.Do(ctx, command...).Err(); !redis.IsPermissionError(err) {
			t.Errorf("%v: got %v; want NOPERM", command, err)
		}
	}
}
