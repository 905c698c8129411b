package notifier

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// steppedOverview is an overview of the running workflow "w". The test calls its steps.
type steppedOverview struct {
	*Overview
	*overviewTest
	gaps, ends int
}

func newSteppedOverview(t *testing.T) *steppedOverview {
	t.Helper()
	s := &steppedOverview{overviewTest: newOverviewTest(t)}
	s.publish("w", begins, charges)
	s.Overview = &Overview{hub: s.overviewTest.hub, ctx: t.Context(), workflows: map[string]*listedWorkflow{}, unread: map[string]struct{}{"w": {}}}
	s.options.OnEvent = func(ev Event) {
		if ev.Kind == KindGap {
			s.gaps++
		} else if ev.EndsWorkflow() {
			s.ends++
		}
	}
	s.lost.Store(new(error))
	testinfra.Must(t, s.compare())
	return s
}

// loseLastEntry does to the log of "w" what a failover to a lagging replica does.
func (f *overviewTest) loseLastEntry() {
	k := f.hub.log.space.Events("w")
	_, err := f.redis.Pop(k.Log)
	testinfra.Must(f.t, err)
	_, err = f.redis.Incr(k.Seq, -1)
	testinfra.Must(f.t, err)
}

// receiveLastEntry passes the overview the message of the log's last entry.
func (s *steppedOverview) receiveLastEntry() {
	k := s.Overview.hub.log.space.Events("w")
	id, _ := s.redis.Get(k.Seq)
	bodies, _ := s.redis.List(k.Log)
	s.receive(&arrival{Message: &redis.Message{Channel: k.Channel, Payload: `{"id":` + id + "," + bodies[len(bodies)-1][1:]}})
}

// commandsOfComparison returns the number of commands that a comparison sends.
func (s *steppedOverview) commandsOfComparison() int {
	before := s.redis.CommandCount()
	testinfra.Must(s.t, s.compare())
	return s.redis.CommandCount() - before
}

func TestOverview_notices_that_the_id_of_a_lost_entry_is_used_again(t *testing.T) {
	t.Parallel()
	fails := ownAt(0, StatusFailed, "declined")
	for name, afterLoss := range map[string]func(*steppedOverview){
		"after a reconnect": func(s *steppedOverview) {
			s.publish("w", fails)
			s.reconnects.Add(1)
		},
		"the next message comes before the comparison": func(s *steppedOverview) {
			s.publish("w", chargeAt(0, 1, StatusFailed, ""), fails)
			s.reconnects.Add(1)
			s.receiveLastEntry()
		},
		"the subscription is on another master": func(s *steppedOverview) {
			s.publish("w", fails)
			s.receiveLastEntry()
		},
		"polls have a new connection": func(s *steppedOverview) {
			s.lost.Store(nil)
			s.publish("w", fails)
		},
		"polls have failed behind a proxy": func(s *steppedOverview) {
			s.lost.Store(nil)
			s.publish("w", fails)
			s.redis.SetError("ERR no upstream")
			_ = s.compare()
			s.redis.SetError("")
			s.dials = s.countDials()
		},
	} {
		s := newSteppedOverview(t)
		s.loseLastEntry()
		afterLoss(s)
		testinfra.Must(t, s.compare())
		if got := s.Summaries()[0].Status; got != StatusFailed || s.gaps != 1 || s.ends != 1 {
			t.Errorf("%s: got %s after %d gaps and %d ends; want FAILED after one of each", name, got, s.gaps, s.ends)
		}
	}
}

func TestOverview_reads_each_last_entry_once_after_a_reconnect(t *testing.T) {
	t.Parallel()
	s := newSteppedOverview(t)
	s.publish("w", chargeAt(0, 1, StatusSuccess, ""))
	testinfra.Must(t, s.publisher.Close(t.Context()))
	s.receiveLastEntry()
	s.receiveLastEntry()
	usual := s.commandsOfComparison()
	s.reconnects.Add(1)
	for _, lost := range []error{nil, ErrDenied} { // with a subscription, and with polls
		s.lost.Store(&lost)
		if first, second := s.commandsOfComparison(), s.commandsOfComparison(); first != usual+1 || second != usual || s.gaps > 0 {
			t.Errorf("%v: got %d and %d commands, and %d gaps; want %d and %d, and none", lost, first, second, s.gaps, usual+1, usual)
		}
	}
}

func TestOverview_survives_a_reconnect_with_a_broken_log(t *testing.T) {
	t.Parallel()
	s := newSteppedOverview(t)
	log := s.Overview.hub.log.space.Events("w").Log
	s.redis.Del(log)
	testinfra.Must(t, s.redis.Set(log, "no list"))
	s.reconnects.Add(1)
	if err := s.compare(); err != nil || len(s.Summaries()) > 0 {
		t.Errorf("got %v, and %d workflows; want the log to count as empty", err, len(s.Summaries()))
	}
}

func TestOverview_reports_a_gap_after_a_restart_with_another_last_entry(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.hub.options.CheckEvery = time.Hour
	f.publish("w", begins, succeeds)
	var gaps atomic.Int32
	o := f.open(OverviewOptions{OnEvent: func(ev Event) {
		if ev.Kind == KindGap {
			gaps.Add(1)
		}
	}})
	f.waitFor(o, map[string]string{"w": "SUCCESS "})
	if o.reconnects.Load() == 0 {
		t.Error("a new subscription does not count as a reconnect")
	}

	f.redis.Close()
	log := f.hub.log.space.Events("w").Log
	last, err := f.redis.Pop(log)
	testinfra.Must(t, err)
	_, err = f.redis.Push(log, strings.Replace(last, "SUCCESS", "FAILED", 1))
	testinfra.Must(t, err)
	mini.Restart(t, f.redis)
	testinfra.Eventually(t, "the gap", func() bool { return gaps.Load() == 1 })
}

// narrowLink is a hook that answers pipelines itself, for use with synctest.
type narrowLink struct {
	perEntry   time.Duration
	entryBytes int
	maxEntries int   // a larger pipeline times out
	trips      []int // the size of each pipeline
}

func (l *narrowLink) answer(_ context.Context, cmds []redis.Cmder, _ redis.ProcessPipelineHook) error {
	l.trips = append(l.trips, len(cmds))
	<-time.After(time.Duration(len(cmds)) * l.perEntry)
	if len(cmds) > l.maxEntries {
		return context.DeadlineExceeded
	}
	for _, cmd := range cmds {
		if read, isRead := cmd.(*redis.StringSliceCmd); isRead {
			read.SetVal([]string{strings.Repeat("x", l.entryBytes)})
		}
	}
	return nil
}

func TestOverview_verifies_as_many_logs_in_a_round_trip_as_its_link_allows(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		link        narrowLink
		logs, calls int
		want        []int
	}{
		"a fast link":                {link: narrowLink{maxEntries: 5000}, logs: 3000, calls: 1, want: []int{50, 100, 200, 400, 800, 1000, 450}},
		"large entries":              {link: narrowLink{maxEntries: 5000, entryBytes: 2000}, logs: 350, calls: 1, want: []int{50, 100, 100, 100}},
		"a narrow link":              {link: narrowLink{maxEntries: 75, perEntry: 40 * time.Millisecond}, logs: 150, calls: 1, want: []int{50, 50, 50}},
		"only short bursts are fast": {link: narrowLink{maxEntries: 50}, logs: 150, calls: 3, want: []int{50, 100, 50, 50, 50, 50, 100}},
	} {
		s := newSteppedOverview(t)
		testinfra.Must(t, s.publisher.Close(t.Context()))
		s.Overview.hub.options.Timeout = 3 * time.Second // the default, in virtual time
		s.Overview.hub.log.client.AddHook(redistest.OnPipeline(test.link.answer))
		ids := make([]string, test.logs)
		for i := range ids {
			ids[i] = strconv.Itoa(i)
			s.workflows[ids[i]] = s.workflows["w"]
		}
		synctest.Test(t, func(*testing.T) {
			for range test.calls {
				s.reconnects.Add(1)
				_ = s.verifyAll(ids) // the sizes show where it has failed
			}
		})
		if !slices.Equal(test.link.trips, test.want) {
			t.Errorf("%s: got round trips of %v logs; want %v", name, test.link.trips, test.want)
		}
	}
}
