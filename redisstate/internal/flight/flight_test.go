package flight

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

func TestGroup_shares_a_load_between_callers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int]
		loads, release := 0, make(chan struct{})
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				n, err := g.Do(t.Context(), "a", func(context.Context) (int, error) {
					loads++
					<-release
					return 7, nil
				})
				if n != 7 || err != nil {
					t.Errorf("got %d, %v; want 7", n, err)
				}
			})
		}
		synctest.Wait()
		close(release)
		all.Wait()
		if loads != 1 {
			t.Errorf("got %d loads; want 1", loads)
		}
	})
}

func TestGroup_cancels_a_load_when_all_callers_leave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int]
		ctx, cancel := context.WithCancel(t.Context())
		canceled, ended := make(chan struct{}), make(chan struct{})
		first := make(chan error, 1)
		go func() {
			_, err := g.Do(ctx, "a", func(ctx context.Context) (int, error) {
				<-ctx.Done()
				close(canceled)
				<-ended
				return 1, nil
			})
			first <- err
		}()
		synctest.Wait()
		cancel()
		if err := <-first; !errors.Is(err, context.Canceled) {
			t.Errorf("got %v; want context.Canceled", err)
		}
		<-canceled
		if n, err := g.Do(t.Context(), "a", func(context.Context) (int, error) { return 2, nil }); n != 2 || err != nil {
			t.Errorf("got %d, %v; want 2 of another load", n, err)
		}
		close(ended)
	})
}

var errAborted = errors.New("aborted")

func TestGroup_reports_loads_that_did_not_finish(t *testing.T) {
	t.Parallel()
	g := Group[string, int]{ErrAborted: errAborted, Log: slog.New(slog.DiscardHandler)}
	for name, end := range map[string]func(){"runtime.Goexit": runtime.Goexit, "a panic": func() { panic("x") }} {
		_, err := g.Do(t.Context(), "a", func(context.Context) (int, error) {
			end()
			return 0, nil
		})
		if !errors.Is(err, errAborted) {
			t.Errorf("after %s: got %v; want %v", name, err, errAborted)
		}
	}
}

func TestGroup_cancels_its_loads_at_Close_and_starts_no_others(t *testing.T) {
	t.Parallel()
	g := Group[string, int]{ErrAborted: errAborted}
	waiting := make(chan error, 1)
	begun := make(chan struct{})
	go func() {
		_, err := g.Do(t.Context(), "a", func(ctx context.Context) (int, error) {
			close(begun)
			<-ctx.Done()
			return 0, ctx.Err()
		})
		waiting <- err
	}()
	<-begun
	g.Close()
	if err := <-waiting; !errors.Is(err, context.Canceled) {
		t.Errorf("during Close: got %v; want context.Canceled", err)
	}
	if n, err := g.Do(t.Context(), "a", func(context.Context) (int, error) { return 1, nil }); n != 0 || !errors.Is(err, errAborted) {
		t.Errorf("after Close: got %d, %v; want %v", n, err, errAborted)
	}
}
