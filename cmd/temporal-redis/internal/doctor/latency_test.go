package doctor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/health"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// distantServer returns a hook that responds to each command after a round trip.
func distantServer(roundTrip time.Duration) redistest.OnCommand {
	return func(context.Context, redis.Cmder, redis.ProcessHook) error {
		<-time.After(roundTrip)
		return nil
	}
}

func TestDoctor_fails_if_Redis_is_too_slow_for_the_probes_of_workers(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		roundTrip time.Duration
		isCluster bool
		want      status
	}{
		"a near server":         {roundTrip: time.Millisecond, want: statusOK},
		"a distant server":      {roundTrip: 300 * time.Millisecond, want: statusWarn},
		"a too distant server":  {roundTrip: time.Second, want: statusFail},
		"a distant Cluster":     {roundTrip: 150 * time.Millisecond, isCluster: true, want: statusWarn},
		"a too distant Cluster": {roundTrip: 300 * time.Millisecond, isCluster: true, want: statusFail},
	} {
		client := redis.NewClient(&redis.Options{Network: "unix", Addr: t.TempDir()})
		client.AddHook(distantServer(test.roundTrip))
		synctest.Test(t, func(t *testing.T) {
			var d doctorCommand
			began := time.Now()
			checkTime(t.Context(), &d, "configs", client, health.MaxRoundTrip(test.isCluster))
			if got := d.findings[0]; got.Status != test.want || time.Since(began) > 10*time.Second {
				t.Errorf("%s: got %+v after %v; want %s within the default timeout", name, got, time.Since(began), test.want)
			}
		})
		_ = client.Close()
	}
}
