package accounts

import (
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
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

func TestRejection_with_an_empty_bucket_pauses_all_workers_and_requests_restart_one_by_one(t *testing.T) {
	for _, code := range []int{429, 503, 529} {
		t.Run(fmt.Sprint(code), func(t *testing.T) {
			inScene(t, func(s *scene) {
				first := []reply{tokens(60_000), exhausted(code, 30)}
				s.respond = func(n int) *http.Response {
					if n < len(first) {
						return first[n].response()
					}
					pass(5 * time.Second)
					return tokens(60_000).response()
				}
				s.call(s.a, "first", 10)
				var all sync.WaitGroup
				all.Go(func() { s.call(s.a, "rejected", 10) })
				s.settle()
				for range 3 {
					all.Go(func() { s.call(s.b, "other", 10) })
				}
				all.Wait()

				sent := s.arrivals()
				if len(sent) != 6 || sent[2].body != sent[1].body {
					t.Fatalf("got %v; want the rejected request again, and then three others", sent)
				}
				s.wantAbout("it was sent again", sent[2].at, 30*time.Second)
				for i := 3; i < len(sent); i++ {
					if gap := sent[i].at - sent[i-1].at; gap < durationOf(pace.StartIntervalSeconds-timerSlackSeconds)-time.Millisecond {
						t.Errorf("request %d followed after %v; want 200ms", i, gap)
					}
				}
				if got, want := s.b.reported()[0].Cause, fmt.Sprint("paused after a ", code); got != want {
					t.Errorf("got the cause %q; want %q", got, want)
				}
				metrics := s.a.registry.metrics.all
				requests := testutil.ToFloat64(metrics.ProviderRequests.WithLabelValues("api.example.com"))
				rejected := testutil.ToFloat64(metrics.ProviderRejections.WithLabelValues("api.example.com", fmt.Sprint(code)))
				if requests != 3 || rejected != 1 {
					t.Errorf("the metrics have %v requests and %v rejections; want 3 and 1", requests, rejected)
				}
			})
		})
	}
}

func TestAccount_pauses_only_after_three_429s_in_a_row_with_a_long_RetryAfter(t *testing.T) {
	for rejected, want := range map[int]time.Duration{1: 0, 2: 0, 3: 30 * time.Second} {
		t.Run(fmt.Sprint(rejected), func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.script(append([]reply{status(200)}, slices.Repeat([]reply{status(429, "Retry-After: 30")}, rejected)...)...)
				s.call(s.a, "first", 10)
				var all sync.WaitGroup
				for i := range rejected {
					all.Go(func() { s.call(s.a, fmt.Sprint("rejected ", i), 10) })
					s.settle()
				}
				s.call(s.b, "other", 10)
				all.Wait()
				if at := s.sentAt("other"); at < want || at > want+2*time.Second {
					t.Errorf("the other worker sent after %v; want %v", at, want)
				}
				if at := s.sentAt("rejected 0"); at < 30*time.Second {
					t.Errorf("it was sent again after %v; want its Retry-After", at)
				}
				if got := s.a.reported()[0].Cause; rejected < 3 && got != "retrying after a 429" {
					t.Errorf("got the cause %q", got)
				}
			})
		})
	}
}

func TestRejected_request_backs_off_by_itself(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(slices.Repeat([]reply{status(529)}, 7)...)
		s.call(s.a, "call", 10)
		sent := s.arrivals()
		for i, seconds := range []float64{0.4, 0.8, 1.6, 3.2, 6.4, 8, 8} {
			want := durationOf(seconds)
			if got := sent[i+1].at - sent[i].at; got < want*3/4 || got > want*13/10 {
				t.Errorf("wait %d took %v; want about %v", i+1, got, want)
			}
		}
	})
}

func TestRejected_request_returns_to_the_line_with_its_age(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(status(503, "Retry-After: 2"), tokens(0))
		var all sync.WaitGroup
		for _, label := range []string{"rejected", "empties", "younger"} {
			all.Go(func() { s.call(s.a, label, 1000) })
			pass(300 * time.Millisecond)
		}
		all.Wait()
		if s.sentAt("rejected") > s.sentAt("younger") {
			t.Errorf("got %v; want the rejected request before the younger one", s.arrivals())
		}
	})
}

// Promise: after-503
func TestRequest_is_sent_again_only_if_that_is_safe_and_may_help(t *testing.T) {
	const model = `{"model":"m"}`
	for _, c := range []struct {
		method, path, body, header string
		rejection                  reply
		sent                       int
	}{
		{"POST", "/orders", "{}", "", status(503), 1},
		{"PATCH", "/orders/1", "{}", "", status(503, "Retry-After: 1"), 1},
		{"POST", "/cars", model, "", status(503), 1},
		{"POST", "/v1/messages", `{"to":"+1555"}`, "", status(503), 1},
		{"POST", "/repos/o/r/deployments/42/statuses", "{}", "", status(503), 1},
		{"POST", "/orders", "{}", "Idempotency-Key", status(503), 2},
		{"POST", "/orders", "{}", "", status(429), 2},
		{"POST", "/orders", "{}", "", status(529), 2},
		{"GET", "/orders", "", "", status(503), 2},
		{"PUT", "/orders/1", "{}", "", status(503), 2},
		{"DELETE", "/orders/1", "", "", status(503), 2},
		{"POST", "/v1/chat/completions", model, "", status(503), 2},
		{"POST", "/api/generate", model, "", status(503), 2},
		{"POST", "/openai/deployments/d/embeddings", "{}", "", status(503), 2},
		{"POST", "/v1beta/models/g:streamGenerateContent", "{}", "", status(503), 2},
		{"POST", "/model/m/converse", "{}", "", status(503), 2},

		{"GET", "/orders", "", "", status(429, "x-should-retry: false"), 1},
		{"GET", "/orders", "", "", status(429, "Stripe-Should-Retry: false"), 1},
		{"GET", "/orders", "", "", status(403), 1},
		{"GET", "/orders", "", "", status(403, "x-ratelimit-limit: 60", "x-ratelimit-remaining: 5"), 1},
		{"POST", "/orders", "{}", "", status(403, "x-ratelimit-limit: 60", "x-ratelimit-remaining: 0", "x-ratelimit-reset: 5"), 2},
		{"POST", "/orders", "{}", "", status(403, "Retry-After: 60"), 2},
		{"GET", "/orders", "", "", status(200, "Retry-After: 1", "x-ratelimit-limit: 60", "x-ratelimit-remaining: 0"), 1},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.script(c.rejection)
				r, _ := http.NewRequestWithContext(s.a.activity(s.Context(), normal), c.method, "https://example.com"+c.path, strings.NewReader(c.body))
				if c.header != "" {
					r.Header.Set(c.header, "1")
				}
				s.want(r, map[int]int{1: c.rejection.status, 2: 200}[c.sent])
				if n := len(s.arrivals()); n != c.sent {
					t.Errorf("it was sent %d times; want %d", n, c.sent)
				}
			})
		})
	}
}

func TestRequest_that_exceeds_a_full_bucket_is_returned_after_its_second_rejection(t *testing.T) {
	inScene(t, func(s *scene) {
		tooLarge := status(429, tokens(59_000).headers...)
		s.script(tooLarge, tooLarge, tooLarge)
		s.want(request(s.a.activity(s.Context(), normal), "huge", 70_000), 429)
		if n, took := len(s.arrivals()), time.Since(s.start); n != 2 || took > time.Second {
			t.Errorf("it was sent %d times in %v; want twice in a second", n, took)
		}
	})
}

func TestBody_without_GetBody_is_buffered_if_it_is_known_to_be_small(t *testing.T) {
	for name, c := range map[string]struct {
		tokens        int
		hasLength     bool
		status, times int
	}{"small": {10, true, 200, 2}, "of unknown length": {10, false, 429, 1}, "over a mebibyte": {1 << 18, true, 429, 1}} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.script(status(429))
				r := request(s.a.activity(s.Context(), normal), "call", c.tokens)
				body, length := &closer{Reader: r.Body, err: s.Context().Err}, r.ContentLength
				r.Body, r.GetBody = body, nil
				if !c.hasLength {
					r.ContentLength = 0
				}
				s.want(r, c.status)
				sent := s.arrivals()
				if len(sent) != c.times || len(sent[c.times-1].body) != int(length) || !body.isClosed || r.GetBody != nil {
					t.Errorf("it was sent %d times, closed: %v; want %d whole bodies, and the request unchanged", len(sent), body.isClosed, c.times)
				}
			})
		})
	}
}

func TestBody_that_stalls_ends_with_its_context(t *testing.T) {
	inScene(t, func(s *scene) {
		ctx, cancel := context.WithTimeout(s.a.activity(s.Context(), normal), time.Second)
		defer cancel()
		r := request(ctx, "call", 10)
		r.Body, _ = io.Pipe()
		r.GetBody = nil
		if _, err := s.outcome(r); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v; want the context's error", err)
		}
	})
}

func TestAuth_error_after_a_long_wait_is_retryable_if_the_credential_may_have_expired(t *testing.T) {
	const bearer, signed, wasRejected = "Bearer token", "AWS4-HMAC-SHA256 Credential=AKID/x", "body of 429"
	for name, c := range map[string]struct {
		authorization string
		before        []reply // before has the responses to earlier requests.
		own           []reply
		want          string
	}{
		"after a rejection":      {bearer, nil, []reply{status(429, "Retry-After: 7"), status(401)}, wasRejected},
		"a signature":            {signed, nil, []reply{status(429, "Retry-After: 7"), status(403)}, wasRejected},
		"never sent before":      {bearer, []reply{tokens(0)}, []reply{status(401)}, "has probably expired"},
		"a short wait":           {bearer, nil, []reply{status(429, "Retry-After: 1"), status(401)}, "body of 401"},
		"a wrong key":            {bearer, nil, []reply{status(401)}, "body of 401"},
		"denied before":          {bearer, []reply{tokens(8000), status(401, tokens(0).headers...)}, []reply{status(401)}, "body of 401"},
		"a lack of rights":       {bearer, nil, []reply{status(429, "Retry-After: 7"), status(403)}, "body of 403"},
		"a key that is no token": {"", nil, []reply{status(429, "Retry-After: 7"), status(401)}, "body of 401"},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.script(slices.Concat(c.before, c.own)...)
				var got string
				for range len(c.before) + 1 {
					r := request(s.a.activity(s.Context(), normal), "call", 10)
					r.Header.Set("Authorization", c.authorization)
					got = fmt.Sprint(s.outcome(r))
				}
				if !strings.Contains(got, c.want) {
					t.Errorf("got %q; want %q", got, c.want)
				}
			})
		})
	}
}

func TestLackOfCredit_is_named_by_its_code_and_by_nothing_else_of_the_body(t *testing.T) {
	for code, body := range map[string]string{
		"insufficient_quota":           `{"error":{"message":"SECRET","type":"insufficient_quota","code":null}}`,
		"project_spend_limit_exceeded": `{"error":{"message":"SECRET","type":"SECRET","code":"project_spend_limit_exceeded"}}`,
		"enforced_spend_limit_reached": `{"error":{"message":"SECRET","details":{"error_code":"enforced_spend_limit_reached"}}}`,
		"budget_exceeded":              `{"error":{"message":"SECRET","type":"budget_exceeded","param":null,"code":"429"}}`,
		"PerDay":                       `[{"error":{"code":429,"details":[{"violations":[{"quotaId":"SECRETPerDayPerProject"}]}]}}]`,
	} {
		t.Run(code, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.respond = func(int) *http.Response {
					response := status(200).response()
					if time.Since(s.start) < 4*time.Minute {
						response.StatusCode, response.Body = 429, io.NopCloser(strings.NewReader(body))
					}
					return response
				}
				var all sync.WaitGroup
				all.Go(func() { s.call(s.a, "waits until somebody pays", 10) })
				pass(time.Minute)
				ctx, cancel := context.WithTimeout(s.b.activity(s.Context(), normal), 2*time.Second)
				defer cancel()
				_, err := s.outcome(request(ctx, "gives up", 10))
				listed := statusOf("id", s.stored(), noon).Cause
				all.Wait()

				log := s.a.log.String()
				for where, text := range map[string]string{"error": fmt.Sprint(err), "log": log, "status": s.a.reported()[0].Cause, "list": listed} {
					if strings.Count(text, code) != 1 || strings.Contains(text, "SECRET") {
						t.Errorf("the %s has %q; want the code once", where, text)
					}
				}
				s.settle()
				stalls := testutil.ToFloat64(s.a.registry.metrics.all.ProviderStalls.WithLabelValues("api.example.com"))
				if after := s.stored(); stalls < 3 || stalls > 9 || after.Code != "" {
					t.Errorf("got %v stalled rejections, and the code %q after a success; want those of a minute, and none", stalls, after.Code)
				}
			})
		})
	}
}

func TestBudget_of_one_end_user_or_tag_does_not_stop_the_account(t *testing.T) {
	for _, message := range []string{
		"ExceededBudget: End User=ann over budget.", "LiteLLM End User: ann, exceeded budget", "Budget has been exceeded! Tag=trial",
		"Budget has been exceeded! EndUser=ann", "Budget has been exceeded! Key=k Current cost: 0.0, Estimated request cost: 3.6",
	} {
		t.Run(message, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.respond = func(n int) *http.Response {
					response := status(200).response()
					if strings.Contains(s.arrivals()[n].body, "over budget") && time.Since(s.start) < time.Minute {
						body := fmt.Sprintf(`{"error":{"message":%q,"type":"budget_exceeded","code":"429"}}`, message)
						response.StatusCode, response.Body = 429, io.NopCloser(strings.NewReader(body))
					}
					return response
				}
				s.call(s.a, "first", 10)
				var all sync.WaitGroup
				all.Go(func() { s.call(s.a, "over budget", 10) })
				pass(30 * time.Second)
				s.call(s.a, "other", 10)
				s.wantAbout("the request of another user was sent", s.sentAt("other"), 30*time.Second)
				all.Wait()
				if log := s.a.log.String(); log != "" {
					t.Errorf("got the log %q; want none", log)
				}
			})
		})
	}
}

func TestQuota_words_in_an_error_message_do_not_mean_that_credit_is_exhausted(t *testing.T) {
	t.Parallel()
	const body = `{"error":{"code":429,"message":"insufficient_quota PerDay","status":"RESOURCE_EXHAUSTED","details":[` +
		`{"violations":[{"quotaId":"RequestsPerMinute"}]},{"retryDelay":"36s"}]}}`
	got := readAnswer(&http.Response{StatusCode: http.StatusTooManyRequests, Body: io.NopCloser(strings.NewReader(body))})
	if got.code != "" || got.retryAfter != 36*time.Second {
		t.Errorf("got %+v; want no code, and the retryDelay", got)
	}
}

func TestMax_tokens_is_charged_until_the_remaining_tokens_header_shows_that_it_is_free(t *testing.T) {
	for name, c := range map[string]struct {
		replies []reply
		want    limitheader.Unit
	}{
		"it falls by max_tokens":          {[]reply{tokens(51_000)}, inputAndOutput},
		"it falls by the prompt":          {[]reply{tokens(59_900)}, input},
		"then others use the key":         {[]reply{tokens(59_900), tokens(20_000)}, input},
		"then a rejection shows it":       {[]reply{tokens(59_900), status(429, tokens(4000).headers...), tokens(59_900)}, inputAndOutput},
		"a denied request is not charged": {[]reply{status(400, tokens(60_000).headers...)}, inputAndOutput},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.script(c.replies...)
				for len(s.arrivals()) < len(c.replies) {
					body := strings.NewReader(`{"model":"m","max_tokens":8000,"text":"` + strings.Repeat("the ", 100) + `"}`)
					r, _ := http.NewRequestWithContext(s.a.activity(s.Context(), normal), http.MethodPost, "https://example.com/completions", body)
					_, _ = s.outcome(r)
				}
				s.settle()
				if got := s.stored().Buckets["tokens"].Unit; got != c.want {
					t.Errorf("got the unit %d; want %d", got, c.want)
				}
			})
		})
	}
}

func TestRequest_to_count_tokens_is_not_charged_against_the_token_limit(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(tokens(10_000))
		s.call(s.a, "first", 10)
		count := request(s.a.activity(s.Context(), normal), "count", 50_000)
		count.URL.Path += "/count_tokens"
		s.want(count, 200)
		s.call(s.a, "next", 1000)
		s.wantAbout("all were sent", time.Since(s.start), 0)
	})
}

func TestWait_is_a_span_in_the_trace_of_its_request(t *testing.T) {
	inScene(t, func(s *scene) {
		spans := tracetest.NewSpanRecorder()
		s.a.registry.tracer = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)).Tracer("")
		ctx, activity := s.a.registry.tracer.Start(s.a.activity(s.Context(), normal), "activity")
		s.script(tokens(0))
		s.want(request(ctx, "first", 10), 200)
		s.want(request(ctx, "second", 10), 200)

		ended := spans.Ended()
		if len(ended) != 1 || ended[0].Name() != "provider.wait" || ended[0].Parent().SpanID() != activity.SpanContext().SpanID() {
			t.Fatalf("got %v; want one child of the activity's span", ended)
		}
		s.wantAbout("it ended", ended[0].EndTime().Sub(ended[0].StartTime()), 6*time.Second)
		if got := fmt.Sprint(ended[0].Attributes()); !strings.Contains(got, "api.example.com large") || !strings.Contains(got, "tokens") {
			t.Errorf("got %s; want the account and the cause", got)
		}
	})
}
