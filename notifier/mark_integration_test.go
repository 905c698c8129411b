//go:build integration

package notifier

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestMark_learns_the_database_with_the_commands_that_its_user_may_send(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for user, want := range map[string]string{"+client|info": "3", "+client|list": "3", "+ping": "0"} {
		must(t, server.ControlClient(t).Do(t.Context(), "acl", "setuser", user, "on", ">pw", user).Err())
		m := markOf(clientWith(t, server, func(o *redis.Options) {
			o.Username, o.Password, o.Dialer = user, "pw", redistest.DialInDatabase(3)
		}), "n")
		m.learnDatabase(t.Context())
		if got := *m.database.Load(); got != want || !m.isFinal.Load() {
			t.Errorf("%s: got the database %q, final: %t; want %s for good", user, got, m.isFinal.Load(), want)
		}
	}
}

func TestMark_asks_again_after_a_rejected_login(t *testing.T) {
	t.Parallel()
	m := markOf(clientWith(t, redistest.Shared(t), func(o *redis.Options) { o.Username, o.Password = "nobody", "expired" }), "n")
	m.learnDatabase(t.Context())
	if m.isFinal.Load() {
		t.Error("the database is final")
	}
}

// Readers recognize an event that was appended twice by its source.
func TestMark_is_learned_after_an_outage_but_a_retried_event_keeps_its_source(t *testing.T) {
	t.Parallel()
	client := behindProxy(t, redistest.Shared(t), 3)
	questions := 0
	client.AddHook(redistest.OnCommand(func(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error {
		if len(cmd.Args()) == 2 && cmd.Args()[1] == "info" {
			if questions++; questions == 1 {
				return io.EOF
			}
		}
		return send(ctx, cmd)
	}))
	space, err := keys.NewSpace("n", "")
	must(t, err)
	l := &eventLog{client: client, space: space, mark: markOf(client, "n")}
	commandFor := func(e *entry) string {
		l.mark.learnDatabase(t.Context())
		return l.appendCommand(t.Context(), "eval", "", &batch{workflowID: "w", entries: []*entry{e}}).String()
	}

	retried := &entry{Source: "SOURCE"}
	commandFor(retried)
	testinfra.Eventually(t, "new events have the database", func() bool { return strings.Contains(commandFor(&entry{Source: "SOURCE"}), ".3.SOURCE") })
	if got := commandFor(retried); !strings.Contains(got, ".0.SOURCE") || questions != 2 {
		t.Errorf("got %s after %d questions; want the source of the first try, after 2", got, questions)
	}
}
