package redisstate

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/bridge/configctx"
	"github.com/compozy/temporal-redis/internal/connection/outage"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

func sourceLoads(t *testing.T, reg prometheus.Registerer, outcome string) int {
	t.Helper()
	m := metricsOf(t, reg)
	return int(testutil.ToFloat64(m.SourceLoads.WithLabelValues(outcome)))
}

func TestSource_is_not_called_during_an_outage(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	var called atomic.Int64
	source := SourceFunc(func(context.Context, Key) (Entry, error) {
		called.Add(1)
		return Entry{Value: 1}, nil
	})
	store := newStore(t, newClient(t, server), Options{Source: source})
	pinned := unknownVersion("a")
	for _, reply := range []string{"LOADING Redis is loading the dataset in memory", "NOPERM no permissions"} {
		server.SetError(reply)
		_, one := store.Get(t.Context(), ID("a"))
		_, two := store.Get(t.Context(), pinned)
		_, many := store.GetMany(t.Context(), ID("a"), pinned)
		for _, err := range []error{one, two, many} {
			if !errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrDenied) {
				t.Errorf("got %v; want ErrUnavailable or ErrDenied", err)
			}
		}
	}
	if called.Load() != 0 {
		t.Fatalf("got %d calls of the source; want 0", called.Load())
	}
}

func TestSource_serves_configs_that_Redis_cannot_store(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	var log strings.Builder
	o := quiet()
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	o.Source = SourceFunc(func(context.Context, Key) (Entry, error) {
		server.SetError("OOM command not allowed when used memory > 'maxmemory'.")
		return Entry{Value: "secret"}, nil
	})
	store := newStore(t, newClient(t, server), o)
	ctx := outage.NewContext(t.Context(), func(context.Context, error) bool {
		t.Error("waits for Redis")
		return false
	})
	config, err := store.Get(ctx, ID("a"))
	if err != nil || string(config.JSON()) != `"secret"` {
		t.Fatalf("got %s, %v; want the config of the source", config.JSON(), err)
	}
	if n := sourceLoads(t, o.Registerer, telemetry.SourceUnsaved); n != 1 {
		t.Errorf("got %d unsaved loads; want 1", n)
	}
	if !strings.Contains(log.String(), "Options.Source") || strings.Contains(log.String(), "secret") {
		t.Errorf("got the log %q; want Options.Source and no value", log.String())
	}
}

func TestSource_counts_its_loads(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.Source = SourceFunc(func(_ context.Context, key Key) (Entry, error) {
		switch key.ID {
		case "none":
			return Entry{}, ErrNotFound
		case "bad":
			return Entry{}, errors.New("away")
		}
		return Entry{Value: 1}, nil
	})
	store := newStore(t, newClient(t, newServer(t)), o)
	for _, key := range []Key{ID("a"), ID("a"), ID("b"), ID("none"), ID("bad"), unknownVersion("c")} {
		_, _ = store.Get(t.Context(), key)
	}
	for outcome, want := range map[string]int{
		telemetry.SourceLoaded: 2, telemetry.SourceMissing: 1, telemetry.SourceFailed: 1, telemetry.SourceMismatch: 1, telemetry.SourceUnsaved: 0,
	} {
		if got := sourceLoads(t, o.Registerer, outcome); got != want {
			t.Errorf("%s: got %d; want %d", outcome, got, want)
		}
	}
}

// A loaded config does not replace one that another process saved meanwhile.
func TestSource_does_not_overwrite_configs_saved_during_a_load(t *testing.T) {
	t.Parallel()
	for name, saved := range map[string]string{"other content": "other", "the same content": "source's"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := newServer(t)
			writer := newStore(t, newClient(t, server), quiet())
			source := SourceFunc(func(context.Context, Key) (Entry, error) {
				save(t, writer, Entry{ID: "a", Workflow: "of the writer", Value: saved})
				return Entry{Workflow: "of the source", Value: "source's"}, nil
			})
			reader := newStore(t, newClient(t, server), Options{Source: source})
			if config, err := reader.Get(t.Context(), ID("a")); err != nil || string(config.JSON()) != strconv.Quote(saved) {
				t.Errorf("got %s, %v; want what was saved", config.JSON(), err)
			}
			if _, err := reader.Get(t.Context(), unknownVersion("a")); !errors.Is(err, ErrSourceMismatch) {
				t.Errorf("reference: got %v; want ErrSourceMismatch", err)
			}
			wantListed(t, reader, "of the source", 0)
			wantListed(t, reader, "of the writer", 1)
		})
	}
}

func TestClose_cancels_loads(t *testing.T) {
	t.Parallel()
	called := make(chan struct{})
	source := SourceFunc(func(ctx context.Context, _ Key) (Entry, error) {
		close(called)
		<-ctx.Done()
		return Entry{}, ctx.Err()
	})
	store := newStore(t, newClient(t, newServer(t)), Options{Source: source})
	got := make(chan error)
	go func() {
		_, err := store.Get(t.Context(), ID("a"))
		got <- err
	}()
	<-called
	must(t, store.Close())
	if err := <-got; !errors.Is(err, ErrClosed) {
		t.Fatalf("got %v; want ErrClosed", err)
	}
}

func TestRefOf_names_what_the_Source_has_without_saving_it(t *testing.T) {
	t.Parallel()
	server, entry := newServer(t), Entry{ID: "charge", Value: map[string]int{"amount": 42}}
	source := SourceFunc(func(context.Context, Key) (Entry, error) { return entry, nil })
	store := newStore(t, newClient(t, server), Options{Source: source})
	ref, err := store.RefOf(entry)
	if err != nil || len(server.Keys()) > 0 {
		t.Fatalf("got %v and the keys %q; want no error and no keys", err, server.Keys())
	}
	if config, err := store.Get(t.Context(), ref.Key()); err != nil || config.Ref != ref {
		t.Errorf("read %v, %v; want %v", config.Ref, err, ref)
	}
	if saved, err := store.Set(t.Context(), entry); err != nil || saved[0] != ref {
		t.Errorf("Set returned %v, %v; want %v", saved, err, ref)
	}
}

func TestSource_failures_are_reported_and_not_remembered(t *testing.T) {
	t.Parallel()
	databaseDown := errors.New("the database is down")
	for name, test := range map[string]struct {
		entry Entry
		err   error
		want  error
	}{
		"error":           {err: databaseDown, want: ErrSourceFailed},
		"cause":           {err: databaseDown, want: databaseDown},
		"panic":           {want: ErrSourceFailed},
		"another id":      {entry: Entry{ID: "b", Value: 1}, want: ErrSourceFailed},
		"no value":        {want: ErrInvalidValue},
		"too large value": {entry: Entry{Value: strings.Repeat("x", 200)}, want: ErrTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broken := true
			load := func(context.Context, Key) (Entry, error) {
				switch {
				case !broken:
					return Entry{Value: 1}, nil
				case name == "panic":
					panic("in the source")
				}
				return test.entry, test.err
			}
			s := newStore(t, newClient(t, newServer(t)), Options{MaxConfigBytes: 100, Source: SourceFunc(load)})
			_, err := s.Get(t.Context(), ID("a"))
			wantError(t, "get", err, test.want)
			if errors.Is(err, ErrNotFound) || errors.Is(err, ErrUnavailable) {
				t.Errorf("got %v; want only %v", err, test.want)
			}
			_, err = s.GetMany(t.Context(), ID("a"))
			wantError(t, "get many", err, test.want)
			broken = false
			if _, err := s.Get(t.Context(), ID("a")); err != nil {
				t.Errorf("got %v after the source worked again", err)
			}
		})
	}
}

func TestSource_does_not_read_back_what_it_has_saved(t *testing.T) {
	t.Parallel()
	client := newClient(t, newServer(t))
	sent := recordCommands(client)
	var before int
	s := newStore(t, client, Options{Source: SourceFunc(func(context.Context, Key) (Entry, error) {
		before = sent.count("get")
		return Entry{Value: 1}, nil
	})})
	must(t, errorOf(s.Get(t.Context(), ID("id"))))
	if before != 1 || sent.count("get") != 1 {
		t.Errorf("got the requests %v; want one GET, before the load", sent.requests)
	}
}

func TestGetMany_reports_that_the_Source_has_other_content(t *testing.T) {
	t.Parallel()
	source := SourceFunc(func(context.Context, Key) (Entry, error) { return Entry{Value: 1}, nil })
	s := newStore(t, newClient(t, newServer(t)), Options{Source: source})
	wantError(t, "get many", errorOf(s.GetMany(t.Context(), unknownVersion("a"))), ErrSourceMismatch)
}

func TestSource_of_an_attempt_fails_with_its_own_error_or_at_its_timeout(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, newServer(t)), Options{Source: SourceFunc(func(ctx context.Context, key Key) (Entry, error) {
		if key.ID == "hangs" {
			<-ctx.Done()
		}
		return Entry{ID: "unfinished"}, io.ErrUnexpectedEOF
	})})
	get := func(id string, timeout time.Duration) error {
		return errorOf(s.Get(context.WithValue(t.Context(), configctx.SourceTimeout{}, timeout), ID(id)))
	}
	wantError(t, "an error", get("fails", time.Hour), io.ErrUnexpectedEOF)
	wantError(t, "a timeout", get("hangs", time.Millisecond), ErrSourceFailed, "has not returned within 1ms")
}

func TestSource_restores_a_reference_from_the_numbers_of_jsonb(t *testing.T) {
	t.Parallel()
	tiny := "0." + strings.Repeat("0", 99) + "1"
	for _, test := range []struct {
		saved, column string
		want          error
	}{
		{saved: `{"a":1.5e-7,"b":"0.00000015"}`, column: `{"a": 0.00000015, "b": "0.00000015"}`},
		{saved: `[-1e-7,1.5e+21,0.5]`, column: `[-0.0000001, 1500000000000000000000, 0.5]`},
		{saved: `[1e-7,1500000000000000000000]`, column: `[0.0000001, 1500000000000000000000]`},
		{saved: `[0.00000015]`, column: `[0.00000015]`},
		{saved: `[1e-100,1e-100]`, column: "[" + tiny + ", " + tiny + "]"}, // only the column is over the limit
		{saved: `[1.5e-7]`, column: `[0.00000016]`, want: ErrSourceMismatch},
		{saved: `[1.5e-7]`, column: `[0.00000015000000000000000000001]`, want: ErrSourceMismatch},
	} {
		o := quiet()
		o.MaxConfigBytes = 100
		o.Source = SourceFunc(func(context.Context, Key) (Entry, error) { return Entry{Value: []byte(test.column)}, nil })
		saved, err := NewConfig("a", "", []byte(test.saved))
		must(t, err)
		got, err := newStore(t, newClient(t, newServer(t)), o).Get(t.Context(), saved.Ref.Key())
		if !errors.Is(err, test.want) || err == nil && string(got.JSON()) != test.saved {
			t.Errorf("%s from %s: got %s, %v; want the error %v", test.saved, test.column, got.JSON(), err, test.want)
		}
	}
}
