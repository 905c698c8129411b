// Package clitest has the helpers that the tests of several commands share.
package clitest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/mattn/go-runewidth"
)

// LookupIn returns an environment that has only these variables.
func LookupIn(env map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		value, ok := env[name]
		return value, ok
	}
}

// ConfigFile writes a config file of the temporal CLI.
func ConfigFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "temporal.toml")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// WantFit checks that a text has the parts, no line that a terminal would break, and no control characters.
func WantFit(t *testing.T, text string, parts ...string) {
	t.Helper()
	const columns = 80
	for line := range strings.SplitSeq(text, "\n") {
		if runewidth.StringWidth(line) > columns || strings.ContainsFunc(line, unicode.IsControl) {
			t.Errorf("got the line %q; want at most %d printable columns", line, columns)
		}
	}
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("got\n%swant %s in it", text, part)
		}
	}
}
