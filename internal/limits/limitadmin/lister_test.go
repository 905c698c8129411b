package limitadmin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/locklist"
	"github.com/compozy/temporal-redis/internal/limits"
)

// listedRedis has the limit "busy", which a worker reports, and "asleep", which only a scan finds.
type listedRedis struct {
	reported []Status
	held     []Permit
	scanTime time.Duration
	scanErr  error
	scans    atomic.Int32
	scanner  Scanner
}

func namedID(name string) limits.ID { return limits.ID{Kind: limits.Named, Name: name} }

func newListedRedis(scanTime time.Duration) *listedRedis {
	r := &listedRedis{scanTime: scanTime, held: []Permit{{ID: namedID("asleep"), Number: 3, Concurrency: 5}}}
	r.addReported("busy", 2)
	return r
}

// addReported adds a limit whose last permit is held.
func (r *listedRedis) addReported(name string, size int) {
	r.reported = append(r.reported, Status{ID: namedID(name), Workers: []Worker{{}}, Base: limits.Values{Concurrency: size}})
	r.held = append(r.held, Permit{ID: namedID(name), Number: size, Concurrency: size})
}

func (r *listedRedis) list(ctx context.Context) ([]Status, error) {
	reports := func(_ context.Context, only ...limits.ID) ([]Status, error) {
		return slices.DeleteFunc(slices.Clone(r.reported), func(s Status) bool { return only != nil && !slices.Contains(only, s.ID) }), nil
	}
	return Lister{Reports: reports, Permits: r.permits, Scanner: &r.scanner}.List(ctx)
}

func (r *listedRedis) permits(ctx context.Context) ([]Permit, error) {
	held := slices.Clone(r.held)
	if only := locklist.QueryOf(ctx).Only; only != nil {
		return slices.DeleteFunc(held, func(p Permit) bool { return !only[locklist.Name{Resource: p.Name, Permit: p.Number}] }), nil
	}
	r.scans.Add(1)
	<-time.After(r.scanTime)
	return held, r.scanErr
}

// inUse returns each name with its number of holders, or the error.
func inUse(all []Status, err error) string {
	if err != nil {
		return err.Error()
	}
	var words []string
	for _, s := range all {
		words = append(words, fmt.Sprint(s.Name, "=", len(s.Holders)))
	}
	return strings.Join(words, " ")
}

func wantPreview(t *testing.T, p *Preview, want string) {
	t.Helper()
	got := inUse(p.List(t.Context()))
	if p.IsPartial() {
		got += " (partial)"
	}
	if got != want {
		t.Fatalf("got %q; want %q", got, want)
	}
}

func TestLister_scans_for_a_name_only_if_a_direct_read_is_not_enough(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]struct {
		inUse string
		scans int32
	}{
		"busy":    {inUse: "busy=1"},
		"asleep":  {inUse: "asleep=1"},
		"lowered": {inUse: "lowered=1"},
		"huge":    {inUse: "huge=1", scans: 1},
		"typo":    {scans: 1},
	} {
		r := newListedRedis(0)
		r.addReported("huge", 1_000_000)
		r.reported = append(r.reported, Status{ID: namedID("lowered"), Workers: []Worker{{}}, peakConcurrency: 2000})
		r.held = append(r.held, Permit{ID: namedID("lowered"), Number: 2000, Concurrency: 2000})
		if got := inUse(r.list(WithOnly(t.Context(), namedID(name)))); got != want.inUse || r.scans.Load() != want.scans {
			t.Errorf("%s: got %q after %d scans; want %+v", name, got, r.scans.Load(), want)
		}
	}
}

func TestPreview_is_complete_if_the_scan_is_quick(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		wantPreview(t, NewPreview(newListedRedis(100*time.Millisecond).list), "asleep=1 busy=1")
	})
}

func TestPreview_adds_what_a_long_scan_finds_and_keeps_that_up_to_date(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newListedRedis(time.Minute)
		r.addReported("huge", 1_000_000)
		p := NewPreview(r.list)
		wantPreview(t, p, "busy=1 (partial)")
		<-time.After(r.scanTime)
		wantPreview(t, p, "asleep=1 busy=1 huge=1")
		r.held = r.held[1:]
		wantPreview(t, p, "busy=1 huge=1")

		<-time.After(time.Hour) // nobody looks
		wantPreview(t, p, "busy=1 (partial)")
		<-time.After(r.scanTime)
	})
}

func TestPreview_pauses_between_scans(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		scanTime time.Duration
		scanErr  error
		want     int32
	}{
		"long":      {scanTime: 20 * time.Second, want: 3},
		"timed out": {scanTime: 20 * time.Second, scanErr: context.DeadlineExceeded, want: 3},
		"denied":    {scanErr: errors.New("denied"), want: 13},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newListedRedis(c.scanTime)
			r.scanErr = c.scanErr
			p := NewPreview(r.list)
			for range 300 {
				if got := inUse(p.List(t.Context())); !strings.Contains(got, "busy=1") {
					t.Fatalf("%s: got %q; want the reported limit", name, got)
				}
				<-time.After(2 * time.Second)
			}
			if got := p.ScanFailed(); got != (c.scanErr != nil) {
				t.Errorf("%s: ScanFailed is %t", name, got)
			}
			if got := r.scans.Load(); got != c.want {
				t.Errorf("%s: got %d scans in ten minutes; want %d", name, got, c.want)
			}
		})
	}
}

func TestPreview_backs_off_after_failures_and_recovers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		err := errors.New("unavailable")
		p := NewPreview(func(context.Context) ([]Status, error) {
			calls++
			return nil, err
		})
		for range 30 {
			wantPreview(t, p, "unavailable")
			<-time.After(2 * time.Second)
		}
		if calls != 7 {
			t.Errorf("got %d calls in a minute; want 7", calls)
		}
		err = nil
		<-time.After(maxListBackoff)
		wantPreview(t, p, "")
	})
}
