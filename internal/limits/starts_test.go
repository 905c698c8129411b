package limits

import (
	"math"
	"testing"
	"time"
)

func TestStarts_rate_follows_the_present_pace(t *testing.T) {
	t.Parallel()
	type pace struct{ every, lasts time.Duration } // every 0: idle
	for name, c := range map[string]struct {
		paces []pace
		want  float64
	}{
		"steady":                  {[]pace{{time.Second, 4 * time.Minute}}, 60},
		"soon after the first":    {[]pace{{0, time.Minute + 7*time.Second}, {time.Second, 20 * time.Second}}, 60},
		"soon after an override":  {[]pace{{time.Second, 3 * time.Minute}, {100 * time.Millisecond, 45 * time.Second}}, 600},
		"slow activities":         {[]pace{{40 * time.Second, 20 * time.Minute}}, 1.5},
		"one burst gives no rate": {[]pace{{time.Millisecond, 50 * time.Millisecond}, {0, time.Minute}}, 0},
		"long ago":                {[]pace{{time.Second, time.Minute}, {0, 6 * time.Minute}}, 0},
	} {
		now, counted := time.Unix(1_800_000_000, 0), Starts{}
		for _, p := range c.paces {
			for at := time.Duration(0); p.every > 0 && at < p.lasts; at += p.every {
				counted[MillisOf(now.Add(at).Truncate(startsStep))]++
			}
			now = now.Add(p.lasts)
		}
		if got := counted.recent(MillisOf(now)).PerMinute(MillisOf(now)); math.Abs(got-c.want) > 0.15*c.want {
			t.Errorf("%s: got %.1f a minute; want %.1f", name, got, c.want)
		}
	}
}
