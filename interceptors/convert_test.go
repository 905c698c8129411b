package interceptors

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/interceptors/internal/attempt"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/internal/temporalapi/errtype"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

// conversion describes how the public struct T reaches the internal packages. Conversions copy field by field, and the
// compiler does not notice a field that is left out.
type conversion[T any] struct {
	sample    T             // has a value in each field that is passed on
	copies    func(T) []any // returns the internal structs
	notCopied []string      // the fields that no copy needs
	// renamed maps a field of T to the field of a copy that it sets, besides any field of its own name.
	renamed map[string]string
}

// check fails unless each field of T reaches its counterpart and nothing else, and each field of the copies gets a value.
func (c conversion[T]) check(t *testing.T) {
	t.Helper()
	for field, value := range reflect.ValueOf(c.sample).Fields() {
		if slices.Contains(c.notCopied, field.Name) {
			continue
		}
		var alone T
		reflect.ValueOf(&alone).Elem().FieldByIndex(field.Index).Set(value)
		changed := c.changedBy(alone)
		if want := cmp.Or(c.renamed[field.Name], field.Name); !slices.Contains(changed, want) {
			t.Errorf("%T.%s is not passed on; copy it in convert.go, and set it in this test's sample", alone, field.Name)
		}
		for _, name := range changed {
			if name != field.Name && name != c.renamed[field.Name] {
				t.Errorf("%T.%s is passed on as %s", alone, field.Name, name)
			}
		}
	}
	for _, internal := range c.copies(c.sample) {
		for field, value := range reflect.ValueOf(internal).Fields() {
			if value.IsZero() {
				t.Errorf("%T.%s is not set", internal, field.Name)
			}
		}
	}
}

// changedBy returns the names of the fields in which the copies of public differ from the copies of the zero value.
func (c conversion[T]) changedBy(public T) (names []string) {
	var zero T
	ofZero := c.copies(zero)
	for i, internal := range c.copies(public) {
		for field, value := range reflect.ValueOf(internal).Fields() {
			before := reflect.ValueOf(ofZero[i]).FieldByIndex(field.Index)
			if !reflect.DeepEqual(value.Interface(), before.Interface()) {
				names = append(names, field.Name)
			}
		}
	}
	return names
}

func TestOptions_reach_attempts_and_runs(t *testing.T) {
	t.Parallel()
	conversion[Options]{
		sample: Options{
			DefaultPolicy: Critical,
			Policies:      map[string]Policy{"charge": Critical},
			LockWait:      time.Minute,
			LockKey:       attempt.WorkflowLockKey,
			LockKeys:      map[string]func(activity.Info) ([]string, error){"tenant": nil},
			RetryDelay:    time.Second,
			Pause:         Pause{Attempts: On},
			PanicsFail:    true,
			Logger:        slog.Default(),
		},
		copies:  func(o Options) []any { return []any{o.forAttempts(), o.forRuns()} },
		renamed: map[string]string{"DefaultPolicy": "Policies", "Pause": "AsksForTime"},
		notCopied: []string{
			"WorkflowID", "Registerer", "TracerProvider", // NewWorker uses these itself
		},
	}.check(t)
}

func TestPause_reaches_attempts(t *testing.T) {
	t.Parallel()
	conversion[Pause]{
		sample: Pause{}.withDefaults(),
		copies: func(p Pause) []any { return []any{p.forAttempts()} },
	}.check(t)
}

func TestPause_turns_off_only_the_step_that_is_Off(t *testing.T) {
	t.Parallel()
	for off, want := range map[Pause]attempt.Pause{
		{Hold: Off}:     {Retry: true, Attempts: true},
		{Retry: Off}:    {Hold: true, Attempts: true},
		{Attempts: Off}: {Hold: true, Retry: true},
	} {
		want.HoldFor, want.HoldSlots = DefaultHoldFor, DefaultHoldSlots
		o := Options{Pause: off}.withDefaults()
		if got := o.forAttempts().Pause; got != want || o.forRuns().AsksForTime != want.Attempts {
			t.Errorf("%+v: got %+v and %+v; want %+v", off, got, o.forRuns(), want)
		}
	}
}

func TestPolicy_equals_its_stored_form(t *testing.T) {
	t.Parallel()
	conversion[Policy]{
		sample: Policy{Config: On, Lock: Off, LockKey: "tenant", Status: On, Pause: Off},
		copies: func(p Policy) []any { return []any{p.stored()} },
	}.check(t)
}

// A Mode is converted by its number, and headers carry that number.
func TestMode_equals_its_stored_form(t *testing.T) {
	t.Parallel()
	stored := map[Mode]callheader.Mode{Default: callheader.Default, On: callheader.On, Off: callheader.Off}
	for mode, want := range stored {
		if callheader.Mode(mode) != want {
			t.Errorf("the mode %v has the number %d; want %d", want, mode, want)
		}
	}
	if declared := constantsIn(t, "policy.go"); len(declared) != len(stored) {
		t.Errorf("got the modes %v; add the new one to package callheader, and to this test", declared)
	}
}

// constantsIn returns the names of the constants in a source file, which reflection cannot list.
func constantsIn(t *testing.T, path string) (names []*ast.Ident) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	testinfra.Must(t, err)
	for _, declaration := range file.Decls {
		if group, ok := declaration.(*ast.GenDecl); ok && group.Tok == token.CONST {
			for _, spec := range group.Specs {
				names = append(names, spec.(*ast.ValueSpec).Names...)
			}
		}
	}
	return names
}

func TestConstants_equal_those_of_the_internal_packages(t *testing.T) {
	t.Parallel()
	for public, internal := range map[string]string{
		RedisUnavailable: errtype.RedisUnavailable,
		RedisDenied:      errtype.RedisDenied,
		LockContended:    errtype.LockContended,
		LeaseLost:        errtype.LeaseLost,
		ConfigNotFound:   errtype.ConfigNotFound,
		ConfigTooNew:     errtype.ConfigTooNew,
		ConfigKeyUnknown: errtype.ConfigKeyUnknown,
		LockKeyUnknown:   errtype.LockKeyUnknown,
		ConfigUnusable:   errtype.ConfigUnusable,
		PolicyInvalid:    errtype.PolicyInvalid,
		TimedOut:         errtype.TimedOut,
		WorkerNotRunning: errtype.WorkerNotRunning,
		WorkerBusy:       errtype.WorkerBusy,
	} {
		if public != internal {
			t.Errorf("got %s; want %s", internal, public)
		}
	}
	if MaxTaskBytes != callheader.MaxTaskBytes || MaxNameBytes != callheader.MaxNameBytes {
		t.Error("the size limits differ from those of package callheader")
	}
}
