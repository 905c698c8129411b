//go:build integration

package locking

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestQuarantine_is_told_to_waiters_the_log_and_operators(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 3)
	var log bytes.Buffer
	m, err := NewQuorum(s.clients(t), Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), Registerer: prometheus.NewRegistry()})
	wantErr(t, err, nil)
	closeLater(t, m)
	inQuarantine := func(left time.Duration) bool { return left > 0 && left < 2*DefaultTTL }

	for _, kind := range []Option{nil, WithPlaces(3)} {
		first := firstWaiting(t, m, kind)
		startWaiter(t, m, "r", kind)
		behindAnother := firstWaiting(t, m, kind)
		if !inQuarantine(first.GrantsIn) || !inQuarantine(behindAnother.GrantsIn) {
			t.Errorf("got %+v and %+v; want the rest of the quarantine", first, behindAnother)
		}
	}

	s[2].Kill()
	left, err := m.GrantsIn(t.Context())
	if err != nil || !inQuarantine(left[0]) || !inQuarantine(left[1]) || left[2] != 0 {
		t.Errorf("got %v, %v; want the rest of the quarantine for the masters that answer", left, err)
	}
	left, err = s.open(t, longLeases).GrantsIn(t.Context())
	if err != nil || slices.Max(left) != 0 {
		t.Errorf("without a quarantine: got %v, %v; want 0", left, err)
	}

	wantErr(t, m.Close(t.Context()), nil) // nobody writes the log any more
	if text := log.String(); strings.Count(text, "lock master restarted") != 3 || !strings.Contains(text, "master=2 grants_in=") {
		t.Errorf("got the log\n%s\nwant one line for each master", text)
	}
}
