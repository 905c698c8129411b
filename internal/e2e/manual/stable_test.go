package manual

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const stableFile = here + "testdata/stable.txt"

// Scripts, dashboards and frontends use these names. Removing a line of stableFile needs an upgrade step in the
// changelog. The line of a JSON field also has its Go type, which may be renamed.
func TestStableNamesStay(t *testing.T) {
	t.Parallel()
	listed := strings.Split(strings.TrimSpace(read(t, stableFile)), "\n")
	present := slices.Concat(namesInSource(t), jsonFields(t), flagsOfCLI(t), metricsAndLabels(t))
	for _, name := range listed {
		if !slices.Contains(present, name) {
			t.Errorf("users depend on this, so bring it back, or add an upgrade step: %s", name)
		}
	}
	for _, name := range present {
		if !slices.Contains(listed, name) {
			t.Errorf("if users may depend on this, add it to %s: %s", stableFile, name)
		}
	}
}

// sourceOf returns the Go files that match the patterns, without tests.
func sourceOf(t *testing.T, patterns ...string) string {
	t.Helper()
	var source strings.Builder
	for _, pattern := range patterns {
		files, err := filepath.Glob(pattern + ".go")
		if err != nil || len(files) == 0 {
			t.Fatalf("no Go file matches %s: %v", pattern, err)
		}
		for _, file := range files {
			if !strings.HasSuffix(file, "_test.go") {
				source.WriteString(read(t, file))
			}
		}
	}
	return source.String()
}

// matches returns a line for each match: the prefix, and the pattern's group.
func matches(prefix, pattern, text string) (lines []string) {
	for _, name := range captured(regexp.MustCompile(pattern), text) {
		lines = append(lines, prefix+" "+strings.Join(strings.Fields(name), " "))
	}
	return lines
}

func namesInSource(t *testing.T) []string {
	t.Helper()
	const exitCode, route = `\bexit(\w+ += \d+)`, `mux\.Handle\w*\("([^"]+)"`
	cli, migration := sourceOf(t, "cmd/temporal-redis/*", "cmd/temporal-redis/internal/*/*"), sourceOf(t, "migrate/badger2redis/*")
	return slices.Concat(
		matches("variable", `"((?:REDIS|TEMPORAL)_\w+)"`, cli+sourceOf(t, "worker/*", "redisstate/*", "notifier/*", "internal/environ/*")),
		matches("exit temporal-redis", exitCode, cli),
		matches("exit badger2redis", exitCode, migration),
		matches("flag badger2redis", `Var\(&[\w.]+, "([\w-]+)"`, migration),
		matches("route serve", route, cli),
		matches("route worker", route, sourceOf(t, "worker/*")),
		matches("route web", route, sourceOf(t, "notifier/web/*")),
	)
}

func jsonFields(t *testing.T) (lines []string) {
	t.Helper()
	structType := regexp.MustCompile(`(?ms)^type (\w+)(?:\[[^\]]*\])? struct \{$(.*?)^\}`)
	for subject, source := range map[string]string{
		"temporal-redis": sourceOf(t, "cmd/temporal-redis/*", "cmd/temporal-redis/internal/*/*"),
		"badger2redis":   sourceOf(t, "migrate/badger2redis/*"),
		"events":         sourceOf(t, "notifier/*", "activities/progress", "compozy/*", "internal/bridge/streamlog/*"),
		"web":            sourceOf(t, "notifier/web/handler*"),
	} {
		for _, declaration := range structType.FindAllStringSubmatch(source, -1) {
			lines = append(lines, matches("json "+subject+" "+declaration[1], `json:"(\w+)`, declaration[2])...)
		}
	}
	return lines
}

// flagsOfCLI reads the reference, which TestReference_describes_every_command_and_flag compares with the program.
func flagsOfCLI(t *testing.T) (lines []string) {
	t.Helper()
	page := read(t, "docs/reference/cli.md")
	sections := heading.Split(page, -1)[1:]
	for i, command := range captured(heading, page) {
		if command != strings.ToLower(command) { // the flags of all commands
			command = "*"
		}
		lines = append(lines, matches("flag temporal-redis "+command, "(?m)^\\| `((?:-\\w, )?--[\\w-]+)", sections[i])...)
	}
	return lines
}

// metricsAndLabels reads the tables that TestMetrics_match_the_documentation compares with a worker's registry.
func metricsAndLabels(t *testing.T) (lines []string) {
	t.Helper()
	for _, row := range regexp.MustCompile("(?m)^\\| (`redis_[^|]*)\\|([^|]*)\\|").FindAllStringSubmatch(read(t, "docs/monitoring.md"), -1) {
		for _, metric := range matches("metric", "`(\\w+)`", row[1]) {
			lines = append(lines, metric)
			lines = append(lines, matches(metric, "(?:^|;) `(\\w+)`", row[2])...)
		}
	}
	return lines
}
