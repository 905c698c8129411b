package accounts

import (
	"fmt"
	"math"
	"net/http"
	"testing"
	"time"
)

var noon = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

func TestTimes_are_read_in_each_format(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]float64{
		"12": 12, "0.5": 0.5, " 7 ": 7, "6m0s": 360, "20ms": 0.02, "2m59.56s": 179.56,
		"2026-12-01T12:00:30Z": 30, "2026-12-01T13:00:30.5+01:00": 30.5, "2026-12-01T11:00:00Z": 0,
		"Tue, 01 Dec 2026 12:01:00 GMT": 60,
		"Tue, 01 Dec 2026 12:01:00 UTC": 60, "2026-12-01T12:01Z": 60,
		fmt.Sprint(noon.Unix() + 9):        9,
		fmt.Sprint(noon.UnixMilli() + 250): 0.25,
	} {
		if got := readHeaders(nil, noon).timeIn(text); got.form == noTime || math.Abs(got.seconds-want) > 1e-6 {
			t.Errorf("%q: got %v; want %v", text, got, want)
		}
	}
	for _, text := range []string{"", "-1", "-5s", "soon", "NaN", "Inf", "1e99"} {
		if got := readHeaders(nil, noon).timeIn(text); got != (countdown{}) {
			t.Errorf("%q: got %v; want nothing", text, got)
		}
	}
}

func TestTimes_count_from_the_clock_of_the_provider(t *testing.T) {
	t.Parallel()
	h := http.Header{"Date": {noon.Format(http.TimeFormat)}, "Retry-After": {noon.Add(time.Minute).Format(http.TimeFormat)}}
	if got := readHeaders(h, noon.Add(time.Hour)).retryAfter(); got != time.Minute {
		t.Errorf("got %v on a machine whose clock is an hour ahead; want 1m", got)
	}
	h.Set("Retry-After-Ms", "1500")
	if got := readHeaders(h, noon).retryAfter(); got != 1500*time.Millisecond {
		t.Errorf("got %v; want the more precise Retry-After-Ms", got)
	}
}

func TestHeaders_give_the_size_and_the_rate_of_a_bucket(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit, remaining, reset string
		size, perSecond         float64
	}{
		"for a minute":         {"600", "500", "10s", 600, 10},
		"without a reset":      {"600", "500", "", 600, 10},
		"enforced each second": {"600", "4", "600ms", 10, 10},
		"for a day":            {"14400", "14000", "40m0s", 14400, 1.0 / 6},
		"only the remainder":   {"-1", "599", "", 600, 10},
	} {
		response := status(200, "x-ratelimit-limit-requests: "+c.limit, "x-ratelimit-remaining-requests: "+c.remaining,
			"x-ratelimit-reset-requests: "+c.reset).response()
		var s state
		correction{answer: readAnswer(response), cost: cost{requests: 1}, maxWait: time.Minute}.apply(&s)
		_ = response.Body.Close()
		if b := s.Buckets["requests"]; math.Abs(b.Size-c.size)+math.Abs(b.Rate-c.perSecond) > 1e-6 {
			t.Errorf("%s: got %+v; want a size of %v and a rate of %v", name, b, c.size, c.perSecond)
		}
	}
}
