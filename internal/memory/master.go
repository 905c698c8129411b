package memory

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// readTimeout limits one request for a master's memory usage.
const readTimeout = time.Second

// A process reads the memory usage again once it has written this fraction of the memory limit. The fractions are
// small, because other processes write meanwhile, too.
const (
	unseenShare          = 0.01
	unseenShareNearLimit = 0.0025
)

// Master tracks the memory usage of one Redis master. It is safe for concurrent use.
type Master struct {
	// Address is the master's host:port in a Cluster, and "" without a Cluster.
	Address string
	// Client sends commands to this master only.
	Client redis.UniversalClient

	monitor  *Monitor
	ctx      context.Context // canceled when the server stops being a master, or the monitor stops
	stop     context.CancelFunc
	readings chan struct{}

	mu            sync.Mutex
	usage         Usage
	hasNoLimit    bool  // a reading has found no memory limit, so writes need not cause further readings
	written       int64 // the bytes that this process has written
	writtenAtRead int64 // the value of written at the start of the last reading

	filledAt      time.Time // when a reading last showed the memory rising to HoldFrom
	writtenAtRoom int64     // the value of written at the last reading below HoldFrom
}

// Last returns the last reading. It does not block.
func (m *Master) Last() Usage {
	if m.ctx.Err() != nil {
		return Usage{}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.usage
}

// Current returns the memory in use. It takes a new reading only if the process has written much since the last
// reading.
func (m *Master) Current(ctx context.Context) Usage {
	usage := m.Last()
	allowed := usage.Bytes(unseenShare)
	if usage.Share() >= PackFrom {
		allowed = usage.Bytes(unseenShareNearLimit)
	}
	if usage.Limit == 0 || m.unseen() < allowed {
		return usage
	}
	return m.Read(ctx)
}

// Read reads the memory now. During an outage it returns the last reading.
func (m *Master) Read(ctx context.Context) Usage {
	m.mu.Lock()
	m.writtenAtRead = m.written
	m.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	info, err := m.Client.Info(ctx, "memory").Result()
	if err != nil && !IsUnsupported(ctx, err) {
		return m.Last()
	}

	usage := ParseUsage(info, m.monitor.fallbackLimit.Load())
	m.mu.Lock()
	switch {
	case usage.hasRoom():
		m.writtenAtRoom = m.written
	case m.usage.hasRoom():
		m.filledAt = time.Now()
	}
	m.usage = usage
	m.hasNoLimit = usage.Limit == 0
	m.mu.Unlock()
	m.monitor.report(usage)
	signal(m.readings)
	return m.Last()
}

// IsUnsupported reports whether err means that Redis is available, but does not run the command for this user.
func IsUnsupported(ctx context.Context, err error) bool {
	class := rediserr.Classify(ctx, err)
	return rediserr.IsReply(err) && !rediserr.IsShutOut(err) && (class == rediserr.Denied || class == rediserr.Permanent)
}

// Readings signals that there is a new reading. It is for one receiver.
func (m *Master) Readings() <-chan struct{} { return m.readings }

// Wrote counts bytes that the process writes to the master.
func (m *Master) Wrote(bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.written += int64(bytes)
	if !m.hasNoLimit {
		signal(m.monitor.outdated)
	}
}

// Written returns the sum of all calls of Wrote.
func (m *Master) Written() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.written
}

// Filled returns when this process last saw the memory usage rise to HoldFrom, or the zero time if it never has. It
// also returns how many bytes the process has written since the last reading below HoldFrom.
func (m *Master) Filled() (at time.Time, writtenSince int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.filledAt, m.written - m.writtenAtRoom
}

func (m *Master) unseen() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.written - m.writtenAtRead
}

// signal sends to a channel with a buffer of one, unless it is full.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
