//go:build integration

package main

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// build builds the demo and the program of docs/getting-started.md, which it runs.
func build(t *testing.T) (demo string) {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", dir+"/", ".", "../order").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return filepath.Join(dir, "demo")
}

// The demo checks itself what an outage must not break.
func TestDemo_keeps_its_promises_through_an_outage(t *testing.T) {
	t.Parallel()
	demo := build(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, demo).CombinedOutput()
	for _, want := range []string{
		"WAITING   charge-", "PAUSED    charge-", "SUCCESS   workflow order-", "Redis unavailable since ", "Redis is back",
		"ok    the code ran 3 times for 3 charges", "docs/getting-started.md",
	} {
		if !strings.Contains(string(out), want) {
			t.Errorf("want %q in the output", want)
		}
	}
	if err != nil || t.Failed() {
		t.Errorf("got %v\n%s", err, out)
	}
}
