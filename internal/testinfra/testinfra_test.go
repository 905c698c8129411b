package testinfra

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStopwatch_counts_waits_but_not_stalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		watch := StartStopwatch(t)
		stalled := &Stopwatch{lastLook: time.Now()} // its goroutine never runs
		<-time.After(3 * time.Second)
		if got := watch.Elapsed(); got != 3*time.Second {
			t.Errorf("got %v after a wait; want 3s", got)
		}
		if got := stalled.Elapsed(); got != maxCountedGap {
			t.Errorf("got %v after a stall; want %v", got, maxCountedGap)
		}
	})
}

func TestMayShareFleet_is_true_for_the_last_three_minor_releases(t *testing.T) {
	t.Parallel()
	for version := range Releases {
		if !IsAtLeast(LastRelease, version) {
			t.Errorf("%s is newer than LastRelease", version)
		}
		if got, want := MayShareFleet(version), minorOf(LastRelease)-minorOf(version) < 3; got != want {
			t.Errorf("%s: got %v; want %v", version, got, want)
		}
	}
	if IsAtLeast("0.9.0", "0.10.0") {
		t.Error("versions are compared as texts")
	}
}
