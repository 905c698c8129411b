package accounts

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// Prometheus does not see the first increase of a series that starts above 0.
func TestMetrics_of_a_host_exist_before_its_first_wait_or_rejection(t *testing.T) {
	inScene(t, func(s *scene) {
		s.call(s.a, "succeeds", 10)
		all := s.a.registry.metrics.all
		for name, test := range map[string]struct {
			metric prometheus.Collector
			want   int
		}{
			"waits":      {metric: all.ProviderWait, want: 1},
			"stalls":     {metric: all.ProviderStalls, want: 1},
			"rejections": {metric: all.ProviderRejections, want: len(rejections)},
		} {
			if got := testutil.CollectAndCount(test.metric); got != test.want {
				s.Errorf("%s: got %d series; want %d", name, got, test.want)
			}
		}
	})
}
