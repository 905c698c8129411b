package compozy_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func TestLockOptions_wait_for_the_holder_and_match_the_applications_error(t *testing.T) {
	t.Parallel()
	_, conn := newStore(t)
	notHeld := errors.New("the application's")
	locks := newLocks(t, conn.Client(), compozy.LockOptions{Wait: time.Minute, NotHeld: notHeld})
	first, err := locks.Acquire(t.Context(), "a", 0)
	must(t, err)
	defer time.AfterFunc(100*time.Millisecond, func() { _ = first.Release(context.Background()) }).Stop()
	second, err := locks.Acquire(t.Context(), "a", 0)
	must(t, err)
	must(t, second.Release(t.Context()))
	if err := second.Release(t.Context()); !errors.Is(err, notHeld) {
		t.Errorf("got %v; want it to match NotHeld", err)
	}
}

func TestNotificationOptions_Logger_reports_a_lost_connection(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	h := newHarnessOn(t, server)
	var log telemetrytest.Log
	system := compozy.NewNotificationSystem(h.client, h.publisher, h.hub, compozy.NotificationOptions[hostMessage, hostMetrics]{
		Message: func(m compozy.Message) hostMessage { return hostMessage(m) },
		Metrics: func(m compozy.NotificationMetrics) hostMetrics { return hostMetrics(m) },
		Logger:  slog.New(slog.NewTextHandler(&log, nil)),
	})
	defer system.Close()
	_, err := system.Subscribe(t.Context(), "news")
	must(t, err)
	server.Close()
	testinfra.Eventually(t, "the log has the loss", func() bool { return strings.Contains(log.String(), "connection lost") })
}
