package redisstate

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/private"
)

func newSessions(t testing.TB, client redis.UniversalClient, o Options) *Sessions {
	t.Helper()
	s, err := NewSessions(client, o)
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func openSession(t testing.TB, s *Sessions, executionID string) *Session {
	t.Helper()
	session, err := s.Open(executionID)
	must(t, err)
	return session
}

func TestExecutionID_is_unique_for_each_run(t *testing.T) {
	t.Parallel()
	type execution struct{ workflowID, runID string }
	seen := map[string]execution{}
	long := strings.Repeat("w", 1000)
	for _, run := range []execution{
		{"w", "r"}, {"w", "r2"}, {"w/r", ""}, {"w", "/r"}, {"w/", "r"}, {"w%2F", "r"}, {"wr", ""}, {"", "wr"},
		{long, strings.Repeat("r", 36)}, {long + "w", strings.Repeat("r", 36)}, {long, strings.Repeat("r", 35) + "s"},
		{strings.Repeat("/", 1000), "r"},
	} {
		id := ExecutionID(run.workflowID, run.runID)
		if other, taken := seen[id]; taken {
			t.Errorf("got the same id for %q and %q", run, other)
		}
		seen[id] = run
		if err := checkID("execution id", id); err != nil {
			t.Error(err)
		}
	}
	if id := ExecutionID("order-42", "r"); id != "order-42/r" {
		t.Errorf("got %s; want order-42/r", id)
	}
}

func TestSessionGet_checks_the_type(t *testing.T) {
	t.Parallel()
	s := openSession(t, newSessions(t, newClient(t, newServer(t)), quiet()), "execution")
	must(t, s.SetMany(t.Context(), map[string]any{"draft": (*doc)(nil), "text": "x"}))
	if got, err := SessionGet[doc](t.Context(), s, "draft"); !errors.Is(err, ErrNotFound) {
		t.Errorf("struct from a nil pointer: got %+v, %v; want ErrNotFound", got, err)
	}
	if got, err := SessionGet[*doc](t.Context(), s, "draft"); got != nil || err != nil {
		t.Errorf("nil pointer: got %+v, %v; want nil", got, err)
	}
	if got, err := SessionGet[int](t.Context(), s, "text"); !errors.Is(err, ErrCorrupt) {
		t.Errorf("number from a text: got %d, %v; want ErrCorrupt", got, err)
	}
}

func TestSession_writes_nothing_if_a_value_is_invalid(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.MaxConfigBytes = 100
	s := openSession(t, newSessions(t, newClient(t, newServer(t)), o), "execution")
	fits := strings.Repeat("x", 98) // JSON adds two quotes
	for what, test := range map[string]struct {
		name  string
		value any
		want  error
	}{
		"no name":      {"", 1, ErrInvalidKey},
		"nil":          {"a", nil, ErrInvalidValue},
		"no JSON":      {"a", []byte("{"), ErrInvalidValue},
		"a channel":    {"a", make(chan int), ErrInvalidValue},
		"not a number": {"a", math.NaN(), ErrInvalidValue},
		"not UTF-8":    {"a", "\xff", ErrInvalidValue},
		"too large":    {"a", fits + "x", ErrTooLarge},
	} {
		err := s.SetMany(t.Context(), map[string]any{"Good": 1, test.name: test.value, "x": 3})
		wantError(t, what, err, test.want)
		if errors.Is(err, ErrTooLarge) {
			wantError(t, what, err, ErrTooLarge, "MaxConfigBytes")
		}
		if all, err := s.All(t.Context()); err != nil || len(all) != 0 {
			t.Errorf("%s: got %d values, %v; want 0", what, len(all), err)
		}
	}
	if err := s.Set(t.Context(), "a", fits); err != nil {
		t.Error(err)
	}
}

func TestSession_rejects_invalid_ids_and_names(t *testing.T) {
	t.Parallel()
	sessions := newSessions(t, newClient(t, newServer(t)), quiet())
	s := openSession(t, sessions, "execution")
	must(t, s.Set(t.Context(), "kept", 1))
	for _, bad := range []string{"", strings.Repeat("x", 1025), strings.Repeat("x", 10_000), "\xff\xfe", "a\xc3"} {
		wantError(t, "open", errorOf(sessions.Open(bad)), ErrInvalidKey)
		wantError(t, "get", errorOf(s.Get(t.Context(), bad)), ErrInvalidKey)
		wantError(t, "set", s.Set(t.Context(), bad, 1), ErrInvalidKey)
		wantError(t, "delete", s.Delete(t.Context(), "kept", bad), ErrInvalidKey)
	}
	if err := sessions.Close(); err != nil {
		t.Error(err)
	}
	if _, err := sessions.Open("execution"); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: got %v; want ErrClosed", err)
	}
	again := openSession(t, newSessions(t, sessions.client, quiet()), "execution")
	if all, err := again.All(t.Context()); err != nil || len(all) != 1 {
		t.Errorf("got %d values, %v; want 1", len(all), err)
	}
}

func TestSession_reports_whether_it_exists_when_it_is_extended(t *testing.T) {
	t.Parallel()
	client := newClient(t, newServer(t))
	session := openSession(t, newSessions(t, client, quiet()), "run")
	want := func(what string, wantExists bool, wantErr error) {
		t.Helper()
		if exists, err := private.Of(session).Extend(t.Context(), time.Hour); exists != wantExists || !errors.Is(err, wantErr) {
			t.Errorf("%s: got %t, %v; want %t, %v", what, exists, err, wantExists, wantErr)
		}
	}
	want("without values", false, nil)
	must(t, session.Set(t.Context(), "step", 1))
	want("with a value", true, nil)
	client.AddHook(beforeRequests(func(cmds []redis.Cmder) error {
		cmds[len(cmds)-1].(*redis.IntCmd).SetVal(1) // a replica answers EXISTS
		return replyError("READONLY You can't write against a read only replica.")
	}))
	want("on a replica", false, ErrUnavailable)
}
