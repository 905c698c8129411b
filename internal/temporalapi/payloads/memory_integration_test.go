//go:build integration

package payloads

import (
	"context"
	"strconv"
	"testing"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"

	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

var run = converter.StorageDriverWorkflowInfo{WorkflowID: "order", RunID: "1", WorkflowType: "Order"}

// nearlyFull returns a driver that takes a real Redis for nearly full.
func nearlyFull(t *testing.T, policy string, o redisstate.Options) *Driver {
	server := redistest.Start(t, redistest.WithConfig("maxmemory-policy", policy))
	monitor := memory.NewMonitor(server.Client(t), telemetry.Discard(), func(context.Context, *memory.Master) {})
	t.Cleanup(monitor.Stop)
	monitor.SetFallbackLimit(500_000)
	testinfra.EventuallyContext(t.Context(), t, "a reading", func() bool { return monitor.Fullest() != nil && monitor.Fullest().Last().Used > 0 })
	o.URL = server.URL()
	d := newDriver(t, o)
	d.options.Memory, d.storage.options.Memory = monitor.Fullest, monitor.Fullest
	return d
}

// goesIntoHistory does with a payload what the SDK does.
func goesIntoHistory(t *testing.T, d *Driver, target converter.StorageDriverTargetInfo, payload *commonpb.Payload) bool {
	selected, err := d.SelectDriver(converter.StorageDriverSelectContext{Context: t.Context(), Target: target}, payload)
	if err != nil {
		t.Fatal(err)
	}
	if selected != nil {
		storeAndReadBack(t, d, payload)
	}
	return selected == nil
}

func keyRing(t *testing.T) *redisstate.KeyRing {
	keys, err := redisstate.ParseEncryptionKeys("k1:MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1ub3BxcnN0dXY=")
	if err != nil {
		t.Fatal(err)
	}
	ring, err := redisstate.NewKeyRing(keys...)
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

func onlyNone(t *testing.T) *redisstate.KeyRing {
	ring, err := redisstate.NewKeyRing(redisstate.EncryptionKey{ID: "none"})
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

func TestSelectDriver_with_a_Redis_that_is_nearly_full(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		policy    string
		options   redisstate.Options
		inHistory int
	}{
		"takes 2 MB of a run into history":  {"noeviction", redisstate.Options{}, 9},
		"keeps encrypted payloads in Redis": {"noeviction", redisstate.Options{Keys: keyRing(t)}, 0},
		"takes the entry none for no key":   {"noeviction", redisstate.Options{Keys: onlyNone(t)}, 9},
		"ignores a full cache":              {"volatile-lru", redisstate.Options{}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := nearlyFull(t, test.policy, test.options)
			repeated := payloadOf(10_000)
			storeAndReadBack(t, d, repeated)
			if goesIntoHistory(t, d, run, repeated) {
				t.Error("a payload that Redis has went into history")
			}
			deployed := New(d.options)
			defer deployed.Close()
			if goesIntoHistory(t, deployed, run, repeated) {
				t.Error("a payload that another process has stored went into history")
			}
			inHistory := 0
			for i := range 12 {
				if goesIntoHistory(t, d, run, payloadOf(200_000+i)) {
					inHistory++
				}
			}
			if inHistory != test.inHistory {
				t.Errorf("%d payloads went into history; want %d", inHistory, test.inHistory)
			}
		})
	}
}

func TestByteCounts_are_bounded_and_keep_the_runs_in_use(t *testing.T) {
	t.Parallel()
	var counts byteCounts
	counts.add(run, 7)
	for i := range 3 * maxCounted {
		counts.add(converter.StorageDriverWorkflowInfo{RunID: strconv.Itoa(i)}, 1)
		if i%(maxCounted/2) == 0 && counts.get(run) != 7 {
			t.Fatalf("the run is forgotten after %d others", i)
		}
	}
	if size := len(counts.recent) + len(counts.older); size > 2*maxCounted {
		t.Errorf("got %d entries; want at most %d", size, 2*maxCounted)
	}
}

func TestStore_compresses_unless_there_is_a_setting_or_a_key(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]redisstate.Options{
		"default": {}, "no key": {Keys: onlyNone(t)}, "none": {Compression: "none"}, "keys": {Keys: keyRing(t)},
	} {
		server := mini.Start(t)
		o.URL = "redis://" + server.Addr()
		claim := storeAndReadBack(t, newDriver(t, o), payloadOf(10_000))
		stored, err := server.Get("test:payloads:config:" + claim[claimID])
		if compressed := len(stored) < 10_000; err != nil || compressed != (name == "default" || name == "no key") {
			t.Errorf("%s: got %d bytes, %v", name, len(stored), err)
		}
	}
}

func TestRead_applies_a_TTL_that_was_raised(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	options := redisstate.Options{URL: "redis://" + server.Addr()}
	claim := storeAndReadBack(t, newDriver(t, options), payloadOf(10))
	raised := newDriver(t, options)
	raised.storage.options.TTL = 70 * time.Minute
	if _, err := raised.storage.read(t.Context(), claim); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	testinfra.EventuallyContext(ctx, t, "the new TTL", func() bool { return server.TTL("test:payloads:config:"+claim[claimID]) > time.Hour })
}
