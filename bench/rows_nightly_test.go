//go:build integration && nightly && unix

package main

import (
	"bytes"
	"strings"
	"testing"
)

// TestEveryRowRuns runs every row with few operations.
func TestEveryRowRuns(t *testing.T) {
	t.Parallel()
	for _, row := range rows() {
		t.Run(row.Key, func(t *testing.T) {
			t.Parallel()
			var out, log bytes.Buffer
			if err := run(t.Context(), []string{"-quick", "-run", "^" + row.Key + "$"}, &out, &log); err != nil {
				t.Fatalf("%v\n%s", err, log.String())
			}
			if !strings.Contains(out.String(), "`"+row.Key+"`") {
				t.Errorf("no line for the row:\n%s", out.String())
			}
		})
	}
}
