package main

import (
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
)

func TestLocks_connects_only_to_lock_masters(t *testing.T) {
	t.Parallel()
	var addrs []string
	for range 3 {
		addrs = append(addrs, miniredis.RunT(t).Addr())
	}
	urls := "redis://" + strings.Join(addrs, ",redis://")
	for name, env := range map[string]map[string]string{
		"without REDIS_URL":        {"REDIS_LOCK_URLS": urls},
		"with an embedded Redis":   {"REDIS_LOCK_URLS": urls, "REDIS_URL": "embedded://"},
		"with a sentinel's master": {"REDIS_LOCK_URLS": urls, "REDIS_SENTINEL_MASTER": "main"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, out, err := runCLI(t, env, "locks")
			if code != exitOK || !strings.HasPrefix(out, "no locks are held") || err != "" {
				t.Errorf("got exit code %d, output %q, errors %q; want an empty list", code, out, err)
			}
		})
	}
}

// The hosts of one master are separated by commas, too.
func TestLocks_accepts_masters_with_several_hosts(t *testing.T) {
	t.Parallel()
	const master = "redis+sentinel://127.0.0.1:1,127.0.0.1:1/main"
	env := map[string]string{"REDIS_LOCK_URLS": master + "," + master + "," + master}
	code, out, err := runCLI(t, env, "locks", "--timeout", "1s")
	if code != exitFailed || out != "" || !strings.Contains(err, "3 of 3 masters failed") {
		t.Errorf("got exit code %d, output %q, errors %q; want a failure of three masters", code, out, err)
	}
}

func TestWatch_does_not_read_events_from_lock_masters(t *testing.T) {
	t.Parallel()
	env := map[string]string{"REDIS_LOCK_URLS": "redis://" + miniredis.RunT(t).Addr()}
	code, out, err := runCLI(t, env, "watch", "order", "--timeout", "1s")
	if code != exitFailed || out != "" || !strings.Contains(err, "no Redis given; set REDIS_URL") {
		t.Errorf("got exit code %d, output %q, errors %q; want a failure that asks for REDIS_URL", code, out, err)
	}
}
