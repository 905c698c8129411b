//go:build integration

package main

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestDoctor_warns_of_a_master_that_accepts_writes_without_its_replicas(t *testing.T) {
	t.Parallel()
	guarded := redistest.WithConfig("min-replicas-to-write", "1")
	for name, test := range map[string]struct {
		options []redistest.Option
		warning string // "" means none
	}{
		"the defaults":     {warning: "needs two replicas, so add one, and then set it to 1"},
		"the setting":      {options: []redistest.Option{guarded}},
		"a lag of 0":       {options: []redistest.Option{guarded, redistest.WithConfig("min-replicas-max-lag", "0")}, warning: "max-lag is 0"},
		"CONFIG is gone":   {options: []redistest.Option{redistest.WithConfig("rename-command", "CONFIG", "")}},
		"CONFIG is denied": {options: []redistest.Option{redistest.WithUser("default", "on", "nopass", "~*", "&*", "+@all", "-config")}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			master := redistest.Start(t, append(test.options, redistest.WithConfig("repl-diskless-sync-delay", "0"))...)
			redistest.Start(t, redistest.WithConfig("replicaof", "127.0.0.1", strconv.Itoa(master.Port())))
			if replicas, err := master.ControlClient(t).Wait(t.Context(), 1, time.Minute).Result(); replicas != 1 {
				t.Fatalf("got %d replicas, %v; want 1", replicas, err)
			}
			code, found := runDoctor(t, map[string]string{"REDIS_URL": master.URL()})
			if f := found["configs unknown"]; strings.Contains(f.Text, "min-replicas") {
				t.Errorf("got %+v; want no finding for a check that only administrators can run", f)
			}
			if test.warning != "" {
				wantFinding(t, found, "configs failover", statusWarn, test.warning)
			} else if f, warns := found["configs failover"]; warns {
				t.Errorf("got %+v; want no warning", f)
			}
			if code != exitOK {
				t.Errorf("got exit code %d and %+v; want 0", code, found)
			}
		})
	}
}

func TestDoctor_needs_no_minimum_of_replicas_if_clients_follow_a_failover_or_there_is_none(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		start    func(*testing.T) string
		wantText string // of a check that is only for this kind of deployment
	}{
		"no replica": {start: func(t *testing.T) string { return redistest.Start(t).URL() }},
		"sentinels":  {start: func(t *testing.T) string { return redistest.StartSentinel(t).URL() }, wantText: "a failover needs"},
		"a Cluster":  {start: func(t *testing.T) string { return redistest.StartCluster(t).URL() }, wantText: "none is open"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, found := runDoctor(t, map[string]string{"REDIS_URL": test.start(t)})
			if !slices.ContainsFunc(slices.Collect(maps.Values(found)), func(f finding) bool { return strings.Contains(f.Text, test.wantText) }) {
				t.Errorf("got %+v; want a finding with %q", found, test.wantText)
			}
			for _, f := range found {
				if f.Check == "failover" {
					t.Errorf("got %+v; want no warning", f)
				}
			}
			if code != exitOK {
				t.Errorf("got exit code %d and %+v; want 0", code, found)
			}
		})
	}
}
