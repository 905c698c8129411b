package redislog

import (
	"log"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLines_about_our_commands_reach_our_log_once_for_each_outage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var ours, stderr strings.Builder
		logger := router{others: log.New(&stderr, "", 0)}
		ctx := NewContext(t.Context(), &Sink{Log: slog.New(slog.NewTextHandler(&ours, nil))})
		const outages = 2
		for range outages {
			for range 100 {
				logger.Printf(ctx, "drain failed: redis: can't parse %q", "C4n4ry")
				<-time.After(time.Second)
			}
			<-time.After(quietFor)
		}
		logger.Printf(Discard(t.Context()), "about a probe")
		logger.Printf(t.Context(), "about another client")

		if got := ours.String(); strings.Count(got, "drain failed") != outages || strings.Contains(got, "C4n4ry") {
			t.Errorf("got the log %s; want %d lines without the reply", got, outages)
		}
		if got := stderr.String(); got != "about another client\n" {
			t.Errorf("got %q on standard error; want only the line about another client", got)
		}
	})
}
