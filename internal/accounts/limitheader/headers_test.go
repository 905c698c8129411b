package limitheader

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
		if got := Parse(nil, noon).timeIn(text); got.Form == NoTime || math.Abs(got.Seconds-want) > 1e-6 {
			t.Errorf("%q: got %v; want %v", text, got, want)
		}
	}
	for _, text := range []string{"", "-1", "-5s", "soon", "NaN", "Inf", "1e99"} {
		if got := Parse(nil, noon).timeIn(text); got != (Countdown{}) {
			t.Errorf("%q: got %v; want nothing", text, got)
		}
	}
}

func TestTimes_count_from_the_clock_of_the_provider(t *testing.T) {
	t.Parallel()
	h := http.Header{"Date": {noon.Format(http.TimeFormat)}, "Retry-After": {noon.Add(time.Minute).Format(http.TimeFormat)}}
	if got := Parse(h, noon.Add(time.Hour)).RetryAfter(); got != time.Minute {
		t.Errorf("got %v on a machine whose clock is an hour ahead; want 1m", got)
	}
	h.Set("Retry-After-Ms", "1500")
	if got := Parse(h, noon).RetryAfter(); got != 1500*time.Millisecond {
		t.Errorf("got %v; want the more precise Retry-After-Ms", got)
	}
}
