//go:build integration && nightly

package sizing

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// load is what a Redis has done. Commands include those inside scripts.
type load struct{ commands, processorSeconds, bytesSent float64 }

// loadOf returns the load of a server since its start.
func loadOf(t *testing.T, server *redis.Client) load {
	t.Helper()
	info := server.InfoMap(t.Context(), "stats", "cpu")
	must(t, info.Err())
	number := func(section, field string) float64 {
		n, err := strconv.ParseFloat(info.Item(section, field), 64)
		must(t, err)
		return n
	}
	return load{
		commands:         number("Stats", "total_commands_processed"),
		processorSeconds: number("CPU", "used_cpu_sys") + number("CPU", "used_cpu_user"),
		bytesSent:        number("Stats", "total_net_output_bytes"),
	}
}

// loadPerSecond watches a server for a time.
func loadPerSecond(t *testing.T, server *redis.Client, d time.Duration) load {
	t.Helper()
	before := loadOf(t, server)
	started := time.Now()
	<-time.After(d)
	return loadOf(t, server).minus(before).times(1 / time.Since(started).Seconds())
}

func (l load) minus(other load) load {
	return load{l.commands - other.commands, l.processorSeconds - other.processorSeconds, l.bytesSent - other.bytesSent}
}

func (l load) times(factor float64) load {
	return load{l.commands * factor, l.processorSeconds * factor, l.bytesSent * factor}
}

func (l load) String() string {
	return fmt.Sprintf("%.1f commands, %.3f ms, %.1f kB sent; half a core carries %.0f",
		l.commands, l.processorSeconds*1000, l.bytesSent/1000, 0.5/l.processorSeconds)
}
