package locking

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// process describes the Redis process of a master.
type process struct {
	// id identifies the process and its replication history. As long as it stays the same, the master has not lost
	// a grant. It is empty if unknown.
	id           string
	runID        string        // identifies only the process; empty if unknown
	isAppendOnly bool          // it has an append-only file
	started      time.Time     // the estimated start time, up to a second too late; zero if unknown
	quarantine   time.Duration // how long after its start it grants no locks
	clock        uint64        // the server's reply to TIME, in Unix microseconds
	at           instant       // when that reply arrived, by this machine's clocks
	changes      int64         // the value of master.changes before the query
}

// grantsIn returns how much of the process's quarantine remains at the given time, or 0 if none does.
func (p *process) grantsIn(at time.Time) time.Duration {
	if p.quarantine == 0 || p.started.IsZero() {
		return 0
	}
	return max(p.quarantine-at.Sub(p.started), 0)
}

// queryProcess queries a server for its process and its clock.
func queryProcess(ctx context.Context, server redis.UniversalClient) (*process, error) {
	pipe := server.Pipeline()
	info := pipe.InfoMap(ctx, "server", "replication", "persistence")
	now := pipe.Time(ctx)
	_, _ = rediserr.Settle(pipe.Exec(ctx)) // the user may lack the permission for INFO
	if now.Err() != nil {
		return nil, rediserr.AsOutage(now.Err()) // TIME takes no key, so its error must concern the whole server
	}

	p := &process{
		id:           info.Item("Replication", "master_replid"),
		runID:        info.Item("Server", "run_id"),
		isAppendOnly: info.Item("Persistence", "aof_enabled") == "1",
		clock:        uint64(now.Val().UnixMicro()),
		at:           systemClock(),
	}
	isMiniredis := info.Err() != nil && strings.Contains(info.Err().Error(), "wrong number of arguments")
	if isMiniredis { // it runs in this process, so it cannot restart unnoticed
		p.id = "embedded"
	}
	uptime, err := strconv.Atoi(info.Item("Server", "uptime_in_seconds"))
	if err == nil {
		// Redis subtracts two times in whole seconds, so it may have been running for almost a second less than it
		// reports.
		p.started = time.Now().Add(time.Second - time.Duration(uptime)*time.Second)
	}
	return p, nil
}

// serverOf returns a client for the server that has a key.
func serverOf(ctx context.Context, client redis.UniversalClient, key string) (redis.UniversalClient, error) {
	if members, ok := client.(*redis.ClusterClient); ok {
		return members.MasterForKey(ctx, key)
	}
	return client, nil
}

// addrOf returns the address of a server, or "" for a client of the application's own type.
func addrOf(server redis.UniversalClient) string {
	if one, ok := server.(*redis.Client); ok {
		return one.Options().Addr
	}
	return ""
}

// dialHook is called after each dial, before the first use of its connection.
type dialHook func(net.Conn, error)

func (h dialHook) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := next(ctx, network, addr)
		h(conn, err)
		return conn, err
	}
}
func (dialHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }
func (dialHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}
