package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/redisstate"
)

const (
	mb = 1 << 20
	// sampledKeys is roughly how many keys doctor measures on each master. SCAN returns keys in hash order, so the first
	// ones are a random sample.
	sampledKeys = 5000
)

// memoryRemedies has, for each kind of key, the advice to print if that kind uses the most memory.
var memoryRemedies = map[keys.Kind]string{
	keys.KindEvents:   "lower Events.Retention",
	keys.KindConfigs:  "lower REDIS_TTL, or set REDIS_COMPRESSION=zstd",
	keys.KindPayloads: "raise ExternalPayloads.MinBytes, or lower ExternalPayloads.TTL",
	keys.KindLocks:    "use fewer different lock names",
	keys.KindOthers:   "give this namespace a Redis of its own",
}

// checkMemory reports how full each master of the main Redis is, and which kinds of keys use the memory. fallback is
// the memory limit to assume for a master that reports none.
func checkMemory(ctx context.Context, d *doctorCommand, client redis.UniversalClient, report redisstate.Report, space keys.Space, fallback int64) {
	for _, node := range report.Nodes {
		server := serverName("configs", report, node.Address)
		node.MaxMemory = cmp.Or(node.MaxMemory, fallback)
		switch {
		case node.UsedMemory == 0:
			d.add(statusWarn, server, "memory", "Redis does not report its memory, so status events can fill it; grant +info, or lower Events.Retention")
		case node.MaxMemory == 0:
			d.add(statusWarn, server, "memory", "%d MB used; no limit is known, so status events can fill Redis; set maxmemory, or REDIS_MAX_MEMORY",
				node.UsedMemory/mb)
		case float64(node.UsedMemory) >= memory.DeleteFrom*float64(node.MaxMemory):
			d.add(statusWarn, server, "memory", "%d of %d MB used, so workers delete old status events; raise maxmemory before Redis rejects writes",
				node.UsedMemory/mb, node.MaxMemory/mb)
		default:
			addMemory(d, server, node)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	err := eachMaster(ctx, client, func(ctx context.Context, master *redis.Client) {
		server := serverName("configs", report, master.Options().Addr)
		bytes, err := estimateMemory(ctx, master, space)
		// A failed estimate is reported as ok, because workers do not need its commands. The exception is SCAN, which
		// checkCommands tests.
		if err != nil {
			d.add(statusOK, server, "keys", "not estimated: %s", rediserr.Text(err))
		} else if len(bytes) > 0 {
			d.add(statusOK, server, "keys", "%s", describeMemory(bytes))
		}
	})
	if err != nil {
		addFailedRequest(d, "configs", "keys", err)
	}
}

func addMemory(d *doctorCommand, name string, node redisstate.NodeReport) {
	usage := memory.Usage{Used: node.UsedMemory, Limit: node.MaxMemory}
	switch {
	case usage.Used == 0: // Redis did not report its memory use
	case usage.Limit == 0:
		d.add(statusOK, name, "memory", "%d MB used; maxmemory is not set", usage.Used/mb)
	case usage.Share() >= memory.DeleteFrom:
		d.add(statusWarn, name, "memory", "%d of %d MB used; raise maxmemory before Redis rejects writes", usage.Used/mb, usage.Limit/mb)
	default:
		d.add(statusOK, name, "memory", "%d of %d MB used", usage.Used/mb, usage.Limit/mb)
	}
}

// estimateMemory returns the bytes that each kind of keys takes in the database, from a sample.
func estimateMemory(ctx context.Context, master *redis.Client, space keys.Space) (map[keys.Kind]float64, error) {
	const firstCursor, keysPerStep = 0, 500
	pipe := master.Pipeline()
	sizes := make(map[string]*redis.IntCmd)
	names := master.Scan(ctx, firstCursor, "", keysPerStep).Iterator()
	for name := range names.Vals(ctx) {
		sizes[name] = pipe.MemoryUsage(ctx, name)
		if len(sizes) == sampledKeys {
			break
		}
	}
	all := pipe.DBSize(ctx)
	info := pipe.InfoMap(ctx, "memory")
	_, _ = rediserr.Settle(pipe.Exec(ctx)) // each command's error is checked separately
	if err := cmp.Or(names.Err(), all.Err()); err != nil {
		return nil, err
	}

	bytes := make(map[keys.Kind]float64)
	var measured float64
	hasUnmeasured := false
	for name, size := range sizes {
		switch err := size.Err(); {
		case rediserr.IsKeyDenied(err):
			hasUnmeasured = true
		case err != nil && !errors.Is(err, redis.Nil):
			return nil, err
		}
		scaled := float64(size.Val()) * float64(all.Val()) / float64(len(sizes))
		bytes[space.KindOf(name)] += scaled
		measured += scaled
	}
	// The Redis user may be denied the keys of other programs. So attribute all unmeasured memory to other programs.
	if hasUnmeasured {
		dataset, _ := strconv.ParseFloat(info.Item("Memory", "used_memory_dataset"), 64)
		bytes[keys.KindOthers] += max(dataset-measured, 0)
	}
	return bytes, nil
}

// describeMemory lists the kinds of keys, the largest first.
func describeMemory(bytes map[keys.Kind]float64) string {
	kinds := slices.SortedFunc(maps.Keys(memoryRemedies), func(a, b keys.Kind) int {
		return cmp.Or(cmp.Compare(bytes[b], bytes[a]), cmp.Compare(a, b))
	})
	parts := make([]string, len(kinds))
	for i, kind := range kinds {
		parts[i] = fmt.Sprintf("%s %.1f MB", kind, bytes[kind]/mb)
	}
	text := "from a sample: " + strings.Join(parts, ", ")
	if largest := kinds[0]; bytes[largest] >= mb {
		text += "; to need less, " + memoryRemedies[largest] + " (docs/scaling.md#memory)"
	}
	return text
}
