package worker_test

import (
	"encoding/base64"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// labels maps each label's name to its values.
type labels map[string][]string

// TestMetrics_match_the_documentation compares the tables of docs/monitoring.md with the
// metrics of a worker that has just started: names, labels, and their values. All of them must
// exist before the first event.
func TestMetrics_match_the_documentation(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	documented, registered := tables(string(page)), metricsOfAWorker(t)
	for name, has := range registered {
		says, ok := documented[name]
		if !ok {
			t.Errorf("%s is not in docs/monitoring.md", name)
			continue
		}
		if got, want := slices.Sorted(maps.Keys(has)), slices.Sorted(maps.Keys(says)); !slices.Equal(got, want) {
			t.Errorf("%s has the labels %v; docs/monitoring.md says %v", name, got, want)
		}
		for label, want := range says {
			got := slices.Compact(slices.Sorted(slices.Values(has[label])))
			if name == "redis_operation_duration_seconds" { // has only the operations that have run
				got = slices.Compact(slices.Sorted(slices.Values(append(got, want...))))
			}
			slices.Sort(want)
			if len(want) > 0 && !slices.Equal(got, want) {
				t.Errorf("%s has %s=%v; docs/monitoring.md says %v", name, label, got, want)
			}
		}
	}
	for name := range documented {
		if registered[name] == nil {
			t.Errorf("docs/monitoring.md has %s, which does not exist", name)
		}
	}
	for _, file := range []string{"prometheus/rules.yml", "grafana/dashboard.json"} {
		text, err := os.ReadFile(filepath.Join("../deploy", file))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`\bredis_\w+`).FindAllString(string(text), -1) {
			if registered[strings.TrimSuffix(name, "_bucket")] == nil {
				t.Errorf("%s uses %s, which does not exist", file, name)
			}
		}
	}
}

// metricsOfAWorker returns the metrics of a worker after its start.
func metricsOfAWorker(t *testing.T) map[string]labels {
	t.Helper()
	o, registry := testOptions(t), prometheus.NewRegistry()
	o.Registerer = registry
	o.Environment = func(name string) (string, bool) {
		value, found := map[string]string{"REDIS_ENCRYPTION_KEYS": "k1:" + base64.StdEncoding.EncodeToString(make([]byte, 32))}[name]
		return value, found
	}
	plugin := newPlugin(t, o)
	running(t, plugin, "a")
	counters, err := plugin.Counters(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	registry.MustRegister(counters.Collector())
	found := make(map[string]labels)
	described := make(chan *prometheus.Desc)
	go func() { registry.Describe(described); close(described) }()
	for desc := range described {
		parts := description.FindStringSubmatch(desc.String())
		has := labels{}
		for _, label := range strings.FieldsFunc(parts[2]+","+parts[3], func(c rune) bool { return c == ',' }) {
			name, _, _ := strings.Cut(label, "=")
			has[name] = nil
		}
		found[parts[1]] = has
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		for _, metric := range family.GetMetric() {
			for _, label := range metric.GetLabel() {
				values := found[family.GetName()]
				values[label.GetName()] = append(values[label.GetName()], label.GetValue())
			}
		}
	}
	return found
}

var (
	description = regexp.MustCompile(`fqName: "(\w+)".*constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}$`)

	row    = regexp.MustCompile("(?m)^\\| (`redis_.*?) \\| (.*?) ?\\| ")
	column = regexp.MustCompile("(?m)^\\| (`.*?) \\|")
	word   = regexp.MustCompile("`([^`]+)`")
	link   = regexp.MustCompile(`\]\(#([\w-]+)\)`)
)

// tables reads the metrics from a page. Each row has names, labels and a meaning. Labels are
// written "`name`: `value` (meaning), `value`; `name`", or refer to the first column of a
// table: "`name`: [below](#heading)".
func tables(page string) map[string]labels {
	found := make(map[string]labels)
	for _, cells := range row.FindAllStringSubmatch(page, -1) {
		has := labels{}
		for part := range strings.SplitSeq(cells[2], "; ") {
			if names := words(part); len(names) > 0 {
				has[names[0]] = names[1:]
				if to := link.FindStringSubmatch(part); to != nil {
					has[names[0]] = firstColumn(page, to[1])
				}
			}
		}
		for _, name := range words(cells[1]) {
			found[name] = has
		}
	}
	return found
}

func words(text string) (all []string) {
	for _, one := range word.FindAllStringSubmatch(text, -1) {
		all = append(all, one[1])
	}
	return all
}

// firstColumn returns the first column of the table below a heading, without its header.
func firstColumn(page, anchor string) (all []string) {
	heading := "\n### " + strings.ToUpper(anchor[:1]) + strings.ReplaceAll(anchor[1:], "-", " ") + "\n"
	_, section, _ := strings.Cut(page, heading)
	section, _, _ = strings.Cut(section, "\n#")
	for _, cell := range column.FindAllStringSubmatch(section, -1) {
		all = append(all, words(cell[1])...)
	}
	return all[min(1, len(all)):]
}
