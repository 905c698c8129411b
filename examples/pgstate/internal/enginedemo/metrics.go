package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// metrics has the workers' Prometheus counters, summed over all workers. The key "NAME" has a counter's total, and the
// key "NAME VALUE" has the total of its series that have a label with that value.
type metrics map[string]float64

func (m metrics) configHitRate() string {
	return hitRate(m["redis_cache_hits near"]+m["redis_cache_hits redis"], m["redis_cache_misses redis"])
}

func (m metrics) stateHitRate() string {
	return hitRate(m["redis_cache_hits state"], m["redis_cache_misses state"])
}

func hitRate(hits, misses float64) string {
	return fmt.Sprintf("%.0f %% of %.0f reads", 100*hits/max(hits+misses, 1), hits+misses)
}

func scrape(ctx context.Context, workerURLs []string) (metrics, error) {
	sums := make(metrics)
	for _, url := range workerURLs {
		text, err := get(ctx, url+"/metrics")
		if err != nil {
			return nil, err
		}
		parser := expfmt.NewTextParser(model.UTF8Validation)
		families, err := parser.TextToMetricFamilies(bytes.NewReader(text))
		if err != nil {
			return nil, fmt.Errorf("read %s/metrics: %w", url, err)
		}
		for name, family := range families {
			for _, metric := range family.GetMetric() {
				sums[name] += metric.GetCounter().GetValue()
				for _, label := range metric.GetLabel() {
					sums[name+" "+label.GetValue()] += metric.GetCounter().GetValue()
				}
			}
		}
	}
	return sums, nil
}

func get(ctx context.Context, url string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s responded with %s", url, response.Status)
	}
	return io.ReadAll(response.Body)
}
