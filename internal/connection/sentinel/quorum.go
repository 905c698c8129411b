package sentinel

import (
	"context"
	"strconv"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// Quorum is one sentinel's count of the votes for a failover.
type Quorum struct {
	Sentinel string // its address
	Reached  int    // the sentinels that it reaches, including itself
	Needed   int    // the configured quorum, or the majority of all known sentinels if that is more
	Err      error  // why the numbers are unknown
}

// Quorums queries each sentinel of Options.Addrs. It computes the same numbers as SENTINEL CKQUORUM, because the
// workers' user is not allowed to call that command.
func (m *Master) Quorums(ctx context.Context) []Quorum {
	quorums := make([]Quorum, len(m.options.Addrs))
	var queries sync.WaitGroup
	for i, addr := range m.options.Addrs {
		queries.Go(func() { quorums[i] = m.quorumOf(ctx, addr) })
	}
	queries.Wait()
	return quorums
}

func (m *Master) quorumOf(ctx context.Context, addr string) Quorum {
	client := m.newClient(addr)
	defer func() { _ = client.Close() }()
	master := redis.NewMapStringStringCmd(ctx, "sentinel", "master", m.options.Name)
	others := redis.NewMapStringStringSliceCmd(ctx, "sentinel", "sentinels", m.options.Name)
	pipe := client.Pipeline()
	_ = pipe.Process(ctx, master)
	_ = pipe.Process(ctx, others)
	if _, err := rediserr.Settle(pipe.Exec(ctx)); err != nil {
		return Quorum{Sentinel: addr, Err: err}
	}

	configured, _ := strconv.Atoi(master.Val()["quorum"])
	known := len(others.Val()) + 1
	quorum := Quorum{Sentinel: addr, Reached: 1, Needed: max(configured, known/2+1)}
	for _, details := range others.Val() {
		if other := (view{details: details}); !other.hasFlag("s_down") && !other.hasFlag("disconnected") {
			quorum.Reached++
		}
	}
	return quorum
}
