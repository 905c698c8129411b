package worker_test

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// labels maps the name of each label of a metric to its values.
type labels map[string][]string

// The tables of docs/monitoring.md have the names, labels and values of the metrics of a worker that
// has just started. So all of them exist before the first event.
func TestMetrics_match_the_documentation(t *testing.T) {
	t.Parallel()
	documented := documentedMetrics(readFile(t, "../docs/monitoring.md"))
	registered := metricsOfAWorker(t)
	for name, got := range registered {
		if documented[name] == nil {
			t.Errorf("%s is not in docs/monitoring.md", name)
			continue
		}
		wantLabels(t, name, got, documented[name])
	}
	for name := range documented {
		if registered[name] == nil {
			t.Errorf("docs/monitoring.md has %s, which does not exist", name)
		}
	}
}

var filesWithQueries = []string{"../deploy/prometheus/rules.yml", "../deploy/grafana/dashboard.json"}

func TestMetrics_of_the_alerts_and_the_dashboard_exist(t *testing.T) {
	t.Parallel()
	registered := metricsOfAWorker(t)
	metricName := regexp.MustCompile(`\bredis_\w+`)
	for _, file := range filesWithQueries {
		queries := readFile(t, file)
		for _, alternative := range alternativesWithTotal(queries) {
			queries = strings.ReplaceAll(queries, alternative, "")
		}
		for _, name := range metricName.FindAllString(queries, -1) {
			if registered[strings.TrimSuffix(name, "_bucket")] == nil {
				t.Errorf("%s uses %s, which does not exist", file, name)
			}
		}
	}
}

// OpenTelemetry appends _total to the name of each counter that lacks it.
func TestMetrics_of_the_alerts_and_the_dashboard_may_pass_through_OpenTelemetry(t *testing.T) {
	t.Parallel()
	for _, file := range filesWithQueries {
		queries := readFile(t, file)
		alternatives := alternativesWithTotal(queries)
		if len(alternatives) == 0 {
			t.Errorf("%s has no rate of a counter without _total; want those of the cache", file)
		}
		for rate, alternative := range alternatives {
			if strings.Count(queries, rate) != strings.Count(queries, rate+alternative) {
				t.Errorf("%s has %s; want it followed by%s", file, rate, alternative)
			}
		}
	}
}

// alternativesWithTotal finds each rate or increase of a counter whose name lacks _total. It maps that call to an "or"
// with the same call for the name with _total.
func alternativesWithTotal(queries string) map[string]string {
	alternatives := make(map[string]string)
	rate := regexp.MustCompile(`\b(?:i?rate|increase)\((redis_\w+)[^\]]*\]\)`)
	hasSuffix := regexp.MustCompile(`_(total|bucket|sum|count)$`)
	for _, match := range rate.FindAllStringSubmatch(queries, -1) {
		if call, name := match[0], match[1]; !hasSuffix.MatchString(name) {
			alternatives[call] = " or " + strings.Replace(call, name, name+"_total", 1)
		}
	}
	return alternatives
}

func wantLabels(t *testing.T, metric string, registered, documented labels) {
	t.Helper()
	gotNames, wantNames := slices.Sorted(maps.Keys(registered)), slices.Sorted(maps.Keys(documented))
	if !slices.Equal(gotNames, wantNames) {
		t.Errorf("%s has the labels %v; docs/monitoring.md says %v", metric, gotNames, wantNames)
	}
	for label, want := range documented {
		if len(want) == 0 { // the page does not list the values
			continue
		}
		got := slices.Clone(registered[label])
		if metric == "redis_operation_duration_seconds" { // it has only the operations that have run
			got = append(got, want...)
		}
		slices.Sort(got)
		got = slices.Compact(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s has %s=%v; docs/monitoring.md says %v", metric, label, got, want)
		}
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// metricsOfAWorker returns the metrics of a worker after its start, by name.
func metricsOfAWorker(t *testing.T) map[string]labels {
	t.Helper()
	registry := prometheus.NewRegistry()
	o := testOptions()
	o.Registerer = registry
	o.Environment = environment(map[string]string{"REDIS_ENCRYPTION_KEYS": encryptionKeys})
	plugin := newPlugin(t, o)
	startWorker(t, plugin)
	counters, err := plugin.Counters(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	registry.MustRegister(counters.Collector())

	metrics := describedMetrics(registry)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		values := metrics[family.GetName()]
		for _, series := range family.GetMetric() {
			for _, label := range series.GetLabel() {
				values[label.GetName()] = append(values[label.GetName()], label.GetValue())
			}
		}
	}
	return metrics
}

// describedMetrics returns all metrics of a registry, also those without a series yet. Their labels have no values.
func describedMetrics(registry *prometheus.Registry) map[string]labels {
	descriptions := make(chan *prometheus.Desc)
	go func() {
		registry.Describe(descriptions)
		close(descriptions)
	}()

	// A Desc shows its fields only as text.
	fields := regexp.MustCompile(`fqName: "(\w+)".*constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}$`)
	metrics := make(map[string]labels)
	for description := range descriptions {
		match := fields.FindStringSubmatch(description.String())
		name, constLabels, variableLabels := match[1], match[2], match[3]
		metrics[name] = labels{}
		for label := range strings.SplitSeq(constLabels+","+variableLabels, ",") {
			if label != "" {
				labelName, _, _ := strings.Cut(label, "=")
				metrics[name][labelName] = nil
			}
		}
	}
	return metrics
}

// Parts of a Markdown page.
var (
	metricRow  = regexp.MustCompile("(?m)^\\| (`redis_.*?) \\| (.*?) ?\\| ")
	firstCell  = regexp.MustCompile("(?m)^\\| (`.*?) \\|")
	codeSpan   = regexp.MustCompile("`([^`]+)`")
	anchorLink = regexp.MustCompile(`\]\(#([\w-]+)\)`)
)

// documentedMetrics reads the metrics from a page. Each row has names, labels and a meaning.
func documentedMetrics(page string) map[string]labels {
	metrics := make(map[string]labels)
	for _, row := range metricRow.FindAllStringSubmatch(page, -1) {
		namesCell, labelsCell := row[1], row[2]
		for _, name := range codeSpans(namesCell) {
			metrics[name] = documentedLabels(page, labelsCell)
		}
	}
	return metrics
}

// documentedLabels reads a cell like "`name`: `value` (meaning), `value`; `name`". A label may also
// refer to the first column of another table: "`name`: [below](#heading)".
func documentedLabels(page, cell string) labels {
	found := labels{}
	for label := range strings.SplitSeq(cell, "; ") {
		spans := codeSpans(label)
		if len(spans) == 0 {
			continue
		}
		name, values := spans[0], spans[1:]
		if link := anchorLink.FindStringSubmatch(label); link != nil {
			values = firstColumn(page, link[1])
		}
		found[name] = values
	}
	return found
}

func codeSpans(text string) (all []string) {
	for _, match := range codeSpan.FindAllStringSubmatch(text, -1) {
		all = append(all, match[1])
	}
	return all
}

// firstColumn returns the first column of the table below a heading, without its header.
func firstColumn(page, anchor string) []string {
	title := strings.ToUpper(anchor[:1]) + strings.ReplaceAll(anchor[1:], "-", " ")
	_, section, _ := strings.Cut(page, "\n### "+title+"\n")
	section, _, _ = strings.Cut(section, "\n#")

	var column []string
	for _, cell := range firstCell.FindAllStringSubmatch(section, -1) {
		column = append(column, codeSpans(cell[1])...)
	}
	if len(column) == 0 {
		return nil
	}
	return column[1:]
}
