package queuelimit

import (
	"context"
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/locking"
)

// Failed requests raise the alert TemporalRedisDenies.
func TestOnly_unexpected_errors_count_as_failed_requests(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		request request
		want    float64
	}{
		"an outage":       {request: request{err: locking.ErrUnavailable}},
		"a full limit":    {request: request{err: locking.ErrNotAcquired}},
		"a changed limit": {request: request{err: context.Canceled, canceled: true}},
		"another urgency": {request: request{err: context.Canceled}},
		"a denial":        {request: request{err: locking.ErrDenied}, want: 1},
	} {
		tel, err := telemetry.New(telemetry.Config{Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry()})
		testinfra.Must(t, err)
		s := &supplier{Pool: &Pool{res: &Resources{Telemetry: tel}}}
		s.noteFailure(&test.request)
		if got := testutil.ToFloat64(tel.Metrics.LockAcquire.WithLabelValues(telemetry.LockFailed)); got != test.want {
			t.Errorf("%s: got %v failed requests; want %v", name, got, test.want)
		}
	}
}
