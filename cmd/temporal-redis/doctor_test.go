package main

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// runDoctor runs doctor and returns its findings by server and check.
func runDoctor(t *testing.T, env map[string]string, args ...string) (code int, found map[string]finding) {
	t.Helper()
	code, out, errs := runCLI(t, env, append([]string{"doctor", "--json"}, args...)...)
	var all []finding
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		t.Fatalf("got exit code %d, output %q, errors %q: %v", code, out, errs, err)
	}
	if strings.Contains(out+errs, "C4n4ry") {
		t.Errorf("a password is in %s%s", out, errs)
	}
	found = make(map[string]finding)
	for _, f := range all {
		found[f.Server+" "+f.Check] = f
	}
	return code, found
}

// wantFinding fails if this finding is missing, or if there is another failure. It ignores
// warnings, which depend on the speed of the machine.
func wantFinding(t *testing.T, found map[string]finding, which string, how status, text string) {
	t.Helper()
	if f := found[which]; f.Status != how || !strings.Contains(f.Text, text) {
		t.Errorf("%s: got %+v; want %s with %q; all: %+v", which, f, how, text, found)
	}
	for other, f := range found {
		if f.Status == statusFail && other != which {
			t.Errorf("%s: got %+v; want no other failure", other, f)
		}
	}
}

// infoServer starts a server that answers PING, and INFO with the given text.
func infoServer(t *testing.T, info string) string {
	t.Helper()
	return "redis://" + mini.Says(t, "127.0.0.1:0", info)
}

func TestDoctor_rejects_an_old_Redis(t *testing.T) {
	t.Parallel()
	code, found := runDoctor(t, map[string]string{"REDIS_URL": infoServer(t, "redis_version:6.2.14\r\nrole:master\r\n")})
	wantFinding(t, found, "configs server", statusFail, "is Redis 6.2.14; use 7.0 or newer")
	if code != exitFailed {
		t.Errorf("got exit code %d; want %d", code, exitFailed)
	}
}

func TestDoctor_compares_clocks(t *testing.T) {
	t.Parallel()
	redis := miniredis.RunT(t)
	env := map[string]string{"REDIS_URL": "redis://" + redis.Addr()}
	code, found := runDoctor(t, env)
	wantFinding(t, found, "configs clock", statusOK, "differs from this machine's by")
	redis.SetTime(time.Now().Add(-time.Hour))
	late, found := runDoctor(t, env)
	wantFinding(t, found, "configs clock", statusWarn, "by -1h0m")
	if code != 0 || late != 0 {
		t.Errorf("got the exit codes %d and %d; want 0 for both", code, late)
	}
}

func TestDoctor_finds_invalid_options(t *testing.T) {
	t.Parallel()
	for text, env := range map[string]map[string]string{
		"no Redis given":      {},
		"names 2 masters":     {"REDIS_URL": "redis://:C4n4ry@127.0.0.1:1", "REDIS_LOCK_URLS": "redis://127.0.0.1:1,redis://127.0.0.1:1"},
		"REDIS_TLS is malfor": {"REDIS_URL": "redis://:C4n4ry@127.0.0.1:1", "REDIS_TLS": "perhaps"},
	} {
		code, found := runDoctor(t, env)
		wantFinding(t, found, "configs options", statusFail, text)
		if code != exitFailed {
			t.Errorf("%s: got exit code %d; want %d", text, code, exitFailed)
		}
	}
	code, found := runDoctor(t, map[string]string{"REDIS_URL": "redis://127.0.0.1:1"})
	wantFinding(t, found, "configs server", statusFail, "start Redis there, or correct the URL")
	if code != exitFailed {
		t.Errorf("got exit code %d; want %d", code, exitFailed)
	}
}

func TestDoctor_prints_a_line_for_each_finding(t *testing.T) {
	t.Parallel()
	env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}
	_, found := runDoctor(t, env)
	env["REDIS_URL"] = "redis://" + miniredis.RunT(t).Addr() // the key of a probe would add a finding
	code, out, errs := runCLI(t, env, "doctor")
	if code != 0 || errs != "" || strings.Count(out, "\n") != len(found) || !strings.HasPrefix(out, "ok  ") {
		t.Errorf("got exit code %d, output %q, errors %q; want a line for each of %v",
			code, out, errs, maps.Keys(found))
	}
}
