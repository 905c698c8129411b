package accounts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

func TestRequest_waits_for_the_room_that_another_worker_has_learned_of(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(tokens(0))
		s.call(s.a, "first", 10)
		s.settle()
		s.call(s.b, "second", 4000)
		// The request waits until the bucket holds its cost plus the reserve of 6,000 tokens.
		s.wantAbout("it was sent", s.sentAt("second"), 10*time.Second)

		reports := s.b.reported()
		if len(reports) != 1 || reports[0].Cause != "tokens" || !strings.HasPrefix(reports[0].Account, "api.example.com large ") {
			t.Fatalf("got %+v; want one report of the account and its tokens", reports)
		}
		s.wantAbout("it was expected", reports[0].Until.Sub(s.start), 10*time.Second)
		waited := testutil.ToFloat64(s.b.registry.metrics.all.ProviderWait.WithLabelValues("api.example.com"))
		s.wantAbout("the metric ends", durationOf(waited), 10*time.Second)
	})
}

func TestRequest_with_room_costs_one_round_trip_before_it_is_sent(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(tokens(60_000), tokens(60_000))
		s.call(s.a, "first", 10)
		s.settle()
		asked := time.Since(s.start)
		var all sync.WaitGroup
		for range 10 { // These requests come from a worker that has not used the account yet.
			all.Go(func() { s.call(s.b, "next", 10) })
		}
		all.Wait()
		if took := time.Since(s.start) - asked; took != time.Millisecond || len(s.b.reported()) > 0 {
			t.Errorf("10 concurrent requests took %v; want the millisecond of one round trip", took)
		}
	})
}

// Promise: requests-in-line
func TestWorker_sends_by_priority_and_then_by_age(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(tokens(0))
		s.call(s.a, "first", 10)
		var all sync.WaitGroup
		for _, c := range []struct {
			label    string
			priority int
		}{{"last", 5}, {"older", 3}, {"younger", 3}, {"urgent", 1}} {
			all.Go(func() { s.want(request(s.a.activity(s.Context(), c.priority), c.label, 1000), 200) })
			s.settle()
		}
		all.Wait()
		if order := []time.Duration{s.sentAt("urgent"), s.sentAt("older"), s.sentAt("younger"), s.sentAt("last")}; !slices.IsSorted(order) {
			t.Errorf("got %v; want them in this order", order)
		}
	})
}

func TestUrgentRequest_may_use_half_of_the_reserve(t *testing.T) {
	for priority, want := range map[int]time.Duration{1: 0, 2: 0, 3: 2 * time.Second} {
		t.Run(fmt.Sprint("priority ", priority), func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.script(tokens(5000))
				s.call(s.a, "first", 10)
				s.want(request(s.a.activity(s.Context(), priority), "second", 1000), 200)
				s.wantAbout("it was sent", s.sentAt("second"), want)
			})
		})
	}
}

// Promise: large-request-not-starved
func TestLargeRequest_is_not_starved_by_the_small_ones_of_another_worker(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(tokens(0))
		s.call(s.a, "first", 10)
		var small sync.WaitGroup
		for range 3 {
			small.Go(func() {
				for time.Since(s.start) < 2*time.Minute {
					s.call(s.a, "small", 500)
				}
			})
		}
		s.settle()
		s.call(s.b, "large", 58_000)
		if at := s.sentAt("large"); at > 65*time.Second {
			t.Errorf("it was sent after %v; want the minute in which the bucket fills", at)
		}
		small.Wait()
	})
}

func TestRejection_leaves_other_accounts_alone(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(exhausted(429, 30))
		var all sync.WaitGroup
		all.Go(func() { s.call(s.a, "rejected", 10) })
		s.settle()
		other := request(s.a.activity(s.Context(), normal), "other", 10)
		other.Header.Set("X-Api-Key", "another")
		s.want(other, 200)
		s.wantAbout("it was sent", s.sentAt("other"), 0)
		all.Wait()
	})
}

func TestAccount_replaces_the_credential(t *testing.T) {
	inScene(t, func(s *scene) {
		s.transport.Account = func(*http.Request) string { return "ours" }
		s.script(tokens(0))
		s.call(s.a, "first", 10)
		rotated := request(s.a.activity(s.Context(), normal), "rotated", 10)
		rotated.Header.Set("X-Api-Key", "another")
		s.want(rotated, 200)
		s.wantAbout("it was sent", s.sentAt("rotated"), 6*time.Second)
	})
}

func TestOtherFailures_are_not_sent_again(t *testing.T) {
	inScene(t, func(s *scene) {
		codes := []int{400, 401, 408, 500, 502, 504}
		s.respond = func(n int) *http.Response { return status(codes[n], "Retry-After: 30").response() }
		for _, code := range codes {
			s.want(request(s.a.activity(s.Context(), normal), "call", 10), code)
		}
		broken, tries := errors.New("connection reset"), 0
		s.transport.Base = roundTripper(func(*http.Request) (*http.Response, error) { tries++; return nil, broken })
		if _, err := s.outcome(request(s.a.activity(s.Context(), normal), "call", 10)); !errors.Is(err, broken) || tries != 1 {
			t.Errorf("got %v after %d tries; want the error of the first", err, tries)
		}
		s.wantAbout("all were sent", time.Since(s.start), 0)
	})
}

func TestRequest_whose_GetBody_returns_its_own_reader_arrives_whole(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(status(429))
		r := request(s.a.activity(s.Context(), normal), "shared", 10)
		whole, _ := io.ReadAll(r.Body)
		reader := bytes.NewReader(whole)
		r.GetBody = func() (io.ReadCloser, error) {
			_, err := reader.Seek(0, io.SeekStart)
			return io.NopCloser(reader), err
		}
		r.Body, _ = r.GetBody()
		s.want(r, 200)
		if sent := s.arrivals(); sent[0].body != string(whole) || sent[1].body != string(whole) {
			t.Errorf("got %v; want the whole body twice", sent)
		}
	})
}

// closer is a fake response body. It records that it was closed, and like a real body, it cannot be read once its
// context is done.
type closer struct {
	io.Reader
	err      func() error
	isClosed bool
}

func (c *closer) Read(p []byte) (int, error) {
	if err := c.err(); err != nil {
		return 0, err
	}
	return c.Reader.Read(p)
}

func (c *closer) Close() error {
	c.isClosed = true
	return nil
}

func TestWait_that_ends_returns_the_last_rejection_or_says_why(t *testing.T) {
	for why, end := range map[string]func(*scene) context.Context{
		"Transport.MaxWait has expired": func(s *scene) context.Context {
			s.transport.MaxWait = 20 * time.Second
			return s.Context()
		},
		"context deadline exceeded": func(s *scene) context.Context {
			ctx, cancel := context.WithTimeout(s.Context(), 20*time.Second)
			s.Cleanup(cancel)
			return ctx
		},
		"the worker is stopping": func(s *scene) context.Context {
			time.AfterFunc(20*time.Second, func() { close(s.a.stopped) })
			return s.Context()
		},
	} {
		t.Run(why, func(t *testing.T) {
			inScene(t, func(s *scene) {
				ctx := s.a.activity(end(s), normal)
				s.respond = func(n int) *http.Response {
					response := exhausted(529, 0, fmt.Sprint("Request-Id: ", n)).response()
					response.Body = &closer{Reader: response.Body, err: ctx.Err}
					return response
				}
				var all sync.WaitGroup
				defer all.Wait()
				all.Go(func() {
					pass(5 * time.Millisecond)
					behind := request(ctx, "behind", 50_000)
					body := &closer{Reader: behind.Body, err: ctx.Err}
					behind.Body = body
					_, err := s.outcome(behind)
					text := fmt.Sprint(err)
					hasCause := strings.Contains(text, "(paused after a 529)") || strings.Contains(text, "(tokens)")
					if !strings.Contains(text, why) || !strings.Contains(text, "api.example.com large") || !hasCause {
						t.Errorf("got %q; want the account, its cause and %q", text, why)
					}
					if !errors.Is(err, ctx.Err()) && ctx.Err() != nil || !body.isClosed {
						t.Errorf("got %v, closed: %v; want the context's error and a closed body", err, body.isClosed)
					}
				})

				response, err := s.transport.RoundTrip(request(ctx, "rejected", 10))
				if err != nil {
					t.Fatal(err)
				}
				defer response.Body.Close()
				body, err := io.ReadAll(response.Body)
				if string(body) != "body of 529" || response.Header.Get("Request-Id") != fmt.Sprint(len(s.arrivals())-1) {
					t.Errorf("got %q, %v, %v; want the last response", body, response.Header, err)
				}
				s.wantAbout("it ended", time.Since(s.start), 20*time.Second)
			})
		})
	}
}

func TestWait_ends_with_the_timeout_of_a_client_although_the_deadline_of_its_activity_moves(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(tokens(0))
		s.call(s.a, "first", 10)
		client := http.Client{Transport: s.transport, Timeout: 3 * time.Second}
		response, err := client.Do(request(movingDeadline{s.a.activity(s.Context(), normal)}, "second", 10))
		if err == nil {
			_ = response.Body.Close()
		}
		if len(s.arrivals()) != 1 {
			t.Errorf("got %v; want a timeout before it is sent", err)
		}
	})
}

type movingDeadline struct{ context.Context }

func (movingDeadline) Deadline() (time.Time, bool) { return time.Now().Add(time.Second), true }

func TestRejection_whose_body_stalls_is_sent_again(t *testing.T) {
	inScene(t, func(s *scene) {
		stalled, _ := io.Pipe()
		s.respond = func(n int) *http.Response {
			if n == 0 {
				return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: stalled}
			}
			return status(200).response()
		}
		s.call(s.a, "call", 10)
	})
}

func TestRetryAfter_beyond_MaxWait_is_returned_immediately_and_stops_nobody(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(status(429, "Retry-After: 86400"))
		s.want(request(s.a.activity(s.Context(), normal), "rejected", 10), 429)
		s.wantAbout("it returned", time.Since(s.start), 0)
		s.call(s.a, "next", 10)
		s.wantAbout("the next was sent", s.sentAt("next"), 0)
	})
}

func TestRetryAfter_of_a_limits_first_response_is_not_cut_short(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(status(403, "Retry-After: 60", "X-Ratelimit-Resource: core",
			"X-Ratelimit-Limit: 5000", "X-Ratelimit-Remaining: 4000", "X-Ratelimit-Reset: 3000"))
		s.call(s.a, "rejected", 10)
		s.wantAbout("it was sent again", time.Since(s.start), time.Minute)
	})
}

// An activity that cleans up after a cancellation uses a new context. If such a request is rejected, its failure must
// not be reported as the cancellation.
func TestRejected_request_counts_as_canceled_only_if_that_ended_its_wait(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(status(429, "Retry-After: 60"), status(429, "Retry-After: 60"))
		cleanup, stop := context.WithTimeout(s.Context(), 3*time.Second)
		defer stop()
		s.want(request(s.a.activity(cleanup, normal), "times out", 10), 429)

		work, cancel := context.WithCancel(s.Context())
		time.AfterFunc(3*time.Second, cancel)
		s.want(request(s.b.activity(work, normal), "is canceled", 10), 429)

		if a, b := s.a.canceled.Load(), s.b.canceled.Load(); a != 0 || b != 1 {
			s.Errorf("got %d cancellations for the timeout and %d for the cancellation; want 0 and 1", a, b)
		}
	})
}

func TestResponse_streams_through(t *testing.T) {
	inScene(t, func(s *scene) {
		stream, provider := io.Pipe()
		defer provider.Close()
		s.respond = func(int) *http.Response { return &http.Response{StatusCode: http.StatusOK, Body: stream} }
		response, err := s.transport.RoundTrip(request(s.a.activity(s.Context(), normal), "stream", 10))
		if err != nil || response.Body != stream {
			t.Fatalf("got %v, %v; want the provider's own body", response, err)
		}
		_ = response.Body.Close()
	})
}

func TestEstimate_above_the_bucket_blocks_neither_the_call_nor_the_account(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(tokens(30_000))
		s.call(s.a, "first", 10)
		s.call(s.a, "huge", 500_000)
		s.call(s.a, "next", 1000)
		s.wantAbout("all were sent", time.Since(s.start), 0)
	})
}

func TestOutage_holds_no_request_and_each_process_keeps_to_its_own_copy(t *testing.T) {
	for name, fault := range map[string]func(context.Context) error{"hangs": hangs, "refuses": refuses} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.script(tokens(16_000), status(200), status(200), exhausted(429, 60))
				s.call(s.a, "before", 10)
				s.settle()
				s.redis.setFault(fault)
				s.call(s.a, "fits", 9000)
				s.wantAbout("the one that fits was sent", s.sentAt("fits"), 0)
				s.call(s.a, "waits", 9000)
				s.wantAbout("the next was sent", s.sentAt("waits"), 8*time.Second)

				var all sync.WaitGroup
				all.Go(func() { s.call(s.a, "rejected", 10) })
				pass(10 * time.Second)
				s.redis.setFault(nil)
				pass(5 * time.Second)
				s.call(s.b, "after", 10)
				s.wantAbout("the other worker kept the pause, which ended", s.sentAt("after")-200*time.Millisecond, 68*time.Second)
				all.Wait()
				if log := s.a.log.String(); log != "" {
					t.Errorf("the log has %q; an outage is for the health monitor", log)
				}
			})
		})
	}
}

func TestWorker_that_was_idle_when_Redis_returned_obeys_the_next_pause(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(status(200), exhausted(429, 60))
		s.redis.setFault(refuses)
		s.call(s.a, "in the outage", 10)
		pass(10 * time.Second)
		s.redis.setFault(nil)
		pass(10 * time.Second)

		var all sync.WaitGroup
		all.Go(func() { s.call(s.b, "rejected", 10) })
		s.settle()
		s.call(s.a, "after", 10)
		s.wantAbout("it was sent", s.sentAt("after"), 80*time.Second)
		all.Wait()
	})
}

func TestDenial_is_logged_once_and_fails_no_request(t *testing.T) {
	inScene(t, func(s *scene) {
		s.redis.setFault(func(context.Context) error { return rediserr.ErrDenied })
		for range 5 {
			s.call(s.a, "call", 10)
			pass(time.Second)
		}
		if n := strings.Count(s.a.log.String(), "if the error is a denied permission, allow its Redis user EVAL, EVALSHA"); n != 1 {
			t.Errorf("got the log %q; want one warning with the remedy", s.a.log)
		}
	})
}

func TestIdleAccounts_cost_nothing_and_are_forgotten(t *testing.T) {
	inScene(t, func(s *scene) {
		for i := range 10_000 {
			r := request(s.a.activity(s.Context(), normal), "call", 1)
			r.Header.Set("X-Api-Key", fmt.Sprint(i))
			r.URL.Host = fmt.Sprintf("host%d.example.com", i%200)
			s.want(r, 200)
		}
		s.settle()
		busy := s.redis.requestCount()
		pass(2 * idleTTL)
		s.a.registry.mu.Lock()
		defer s.a.registry.mu.Unlock()
		if more, left := s.redis.requestCount()-busy, len(s.a.registry.accounts); more > 0 || left > 0 || s.a.registry.sweeper != nil {
			t.Errorf("got %d more requests to Redis and %d accounts; want none", more, left)
		}
		if series := testutil.CollectAndCount(s.a.registry.metrics.all.ProviderRequests); series != maxHosts+1 {
			t.Errorf("got %d series; want those of %d hosts and of all others", series, maxHosts)
		}
	})
}

func TestRequest_outside_an_activity_passes_through(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(status(429, "Retry-After: 1"))
		s.want(request(s.Context(), "outside", 10), 429)
	})
}

func TestNegativeMaxWait_is_an_error_with_the_remedy(t *testing.T) {
	inScene(t, func(s *scene) {
		s.transport.MaxWait = -time.Second
		if _, err := s.outcome(request(s.Context(), "call", 10)); !strings.Contains(fmt.Sprint(err), "MaxWait is -1s; use a positive") {
			t.Errorf("got %v", err)
		}
	})
}

func TestRequest_past_half_of_its_time_moves_behind_others_of_its_priority(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(tokens(0))
		s.call(s.a, "first", 10)
		short, cancel := context.WithTimeout(s.Context(), 12*time.Second)
		defer cancel()
		var all sync.WaitGroup
		start := func(ctx context.Context, priority int, label string) {
			all.Go(func() { s.want(request(s.a.activity(ctx, priority), label, 1000), 200) })
			s.settle()
		}
		start(short, normal, "late")
		start(movingDeadline{s.Context()}, normal, "moving")
		start(s.Context(), normal, "young")
		start(s.Context(), normal+1, "low")
		all.Wait()
		if order := []time.Duration{s.sentAt("moving"), s.sentAt("young"), s.sentAt("late"), s.sentAt("low")}; !slices.IsSorted(order) {
			t.Errorf("got %v; want them in this order", order)
		}
	})
}

func TestLongCalls_on_a_new_account_start_faster_while_none_is_rejected(t *testing.T) {
	inScene(t, func(s *scene) {
		s.respond = func(int) *http.Response {
			pass(30 * time.Second)
			return status(200).response()
		}
		var all sync.WaitGroup
		for range 150 {
			all.Go(func() { s.call(s.a, "long", 10) })
		}
		all.Wait()
		if at := s.sentAt("long"); at > 8*time.Second {
			t.Errorf("the last was sent after %v; want 8 s at most", at)
		}
	})
}

func TestGrants_whose_replies_came_too_late_do_not_count_as_accepted(t *testing.T) {
	t.Parallel()
	own := newState(key{})
	own.Clock = 1
	reject := func(s *state) {
		s.Taken[requests]++
		correction{status: 503, isRejection: true, grant: &grant{after: *s}, maxWait: time.Minute}.apply(s)
	}
	shared := own
	for range pace.RejectionsToPause - 1 {
		shared.Taken[requests]++ // Redis has granted the request too, but its reply came too late.
		reject(&own)
	}
	shared.merge(own)
	if reject(&shared); shared.Pause == 0 {
		t.Errorf("got %+v; want a pause after ten rejections in a row", shared.Pace)
	}
}
