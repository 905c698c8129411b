package limits

import (
	"testing"
	"time"
)

func TestCountFlag_reads_numbers_as_people_type_them(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]countFlag{
		"400000": 400_000, "400k": 400_000, "400K": 400_000, "400_000": 400_000, "400,000": 400_000, "0400000": 400_000, "089": 89,
		"1.5M": 1_500_000, "1.001k": 1001, "1,500k": 1_500_000, "0.2m": 200_000, "-5": -5,
	} {
		var got countFlag
		if err := got.Set(text); err != nil || got != want {
			t.Errorf("%s: got %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "k", "1,5M", "40,00", "400.000", "1.2345k", "400kk", "_4", "4e5", "99999999999999999999"} {
		var got countFlag
		if err := got.Set(text); err == nil {
			t.Errorf("%q: got %d; want an error", text, got)
		}
	}
}

func TestDurationFlag_knows_days(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"30m": 30 * time.Minute, "1d": 24 * time.Hour, "1.5d": 36 * time.Hour, "2d1h": 49 * time.Hour} {
		var got durationFlag
		if err := got.Set(text); err != nil || time.Duration(got) != want {
			t.Errorf("%s: got %v, %v; want %v", text, time.Duration(got), err, want)
		}
	}
	for _, text := range []string{"", "30", "d", "1h2d", "1d1d", "1day", "-1d", "999999d"} {
		var got durationFlag
		if err := got.Set(text); err == nil {
			t.Errorf("%q: got %v; want an error", text, time.Duration(got))
		}
	}
}
