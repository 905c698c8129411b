package manual

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// The tests have no Docker, Kubernetes or Grafana, so they can only parse the files for these.
func TestFilesOfDeployParse(t *testing.T) {
	t.Parallel()
	for _, file := range filesBelow(t, "deploy") {
		if slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(file)) { // JSON is YAML
			parseYAML(t, file, new(any))
		}
	}
}

func TestComposeFileHasItsVolumesAndConfigs(t *testing.T) {
	t.Parallel()
	var compose struct {
		Services map[string]struct{ Volumes []string }
		Configs  map[string]struct{ Content string }
	}
	parseYAML(t, "deploy/compose.yaml", &compose)

	for _, service := range compose.Services {
		for _, volume := range service.Volumes {
			source, _, _ := strings.Cut(volume, ":")
			if strings.HasPrefix(source, "./") {
				read(t, filepath.Join("deploy", source)) // fails if the file is missing
			}
		}
	}
	for name, config := range compose.Configs {
		var content map[string]any
		err := yaml.Unmarshal([]byte(config.Content), &content)
		if err != nil || len(content) == 0 {
			t.Errorf("config %s: got %v, %v; want a YAML mapping", name, content, err)
		}
	}
}

func TestEachAlertTellsWhatToDo(t *testing.T) {
	t.Parallel()
	var rules struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Annotations map[string]string
			}
		}
	}
	parseYAML(t, "deploy/prometheus/rules.yml", &rules)
	tests := read(t, "deploy/prometheus/rules_test.yml")
	page := read(t, "docs/monitoring.md")

	for _, rule := range rules.Groups[0].Rules {
		if rule.Annotations["summary"] == "" || rule.Annotations["description"] == "" {
			t.Errorf("%s lacks a summary or a description", rule.Alert)
		}
		if link := "/docs/monitoring.md#" + anchorOf(rule.Alert); !strings.HasSuffix(rule.Annotations["runbook_url"], link) {
			t.Errorf("%s lacks the link to %s", rule.Alert, link)
		}
		if !strings.Contains(page, "\n### "+rule.Alert+"\n") {
			t.Errorf("docs/monitoring.md has no paragraph %s", rule.Alert)
		}
		if !strings.Contains(tests, `alertname="`+rule.Alert+`"`) {
			t.Errorf("rules_test.yml does not test %s", rule.Alert)
		}
	}
}

func parseYAML(t *testing.T, file string, into any) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(read(t, file)), into); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
}

// All users of a machine can read the arguments of a process.
func TestPrintedCommandsTakeNoPasswordAsAnArgument(t *testing.T) {
	t.Parallel()
	withPassword := regexp.MustCompile(`redis-cli [^\n|]*( -a | --pass |\$\w*(PASSWORD|AUTH))|redis-cli (-e )?-u |redis://\w+:\$\w*PASSWORD`)
	for _, file := range slices.Concat(filesBelow(t, "docs"), filesBelow(t, "deploy")) {
		if command := withPassword.FindString(read(t, file)); command != "" {
			t.Errorf("%s has %q; want --user, and the password in REDISCLI_AUTH", file, command)
		}
	}
}
