package memory

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/slotmap"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

const (
	// idleEvery is the time between two readings while the process writes nothing.
	idleEvery = 30 * time.Second
	// busyEvery is the time from a write to the next reading.
	busyEvery = time.Second
	// firstReadingWithin is how long writers wait for the first reading.
	firstReadingWithin = 100 * time.Millisecond
)

// Monitor watches the memory of all masters behind a client. It is safe for concurrent use.
type Monitor struct {
	client        redis.UniversalClient
	tel           *telemetry.Telemetry
	tend          func(context.Context, *Master)
	fallbackLimit atomic.Int64

	ctx      context.Context
	stop     context.CancelFunc
	outdated chan struct{} // signals that the process has written, or has met an unknown master
	starting sync.Once
	warning  sync.Once
	running  sync.WaitGroup

	mu      sync.Mutex
	masters map[string]*Master // by Master.Address
}

// NewMonitor returns a monitor that does no I/O before its first use. The monitor calls tend on a separate goroutine
// for each master. tend must return when its context is done.
func NewMonitor(client redis.UniversalClient, tel *telemetry.Telemetry, tend func(context.Context, *Master)) *Monitor {
	m := &Monitor{client: client, tel: tel, tend: tend, outdated: make(chan struct{}, 1), masters: make(map[string]*Master)}
	m.ctx, m.stop = context.WithCancel(context.Background())
	return m
}

// SetFallbackLimit sets the limit, in bytes, of each master that reports no maxmemory.
func (m *Monitor) SetFallbackLimit(bytes int64) { m.fallbackLimit.Store(bytes) }

// Start starts the monitor, and waits briefly for the first reading. Further calls, and calls after Stop, do nothing.
func (m *Monitor) Start() {
	m.starting.Do(func() {
		hasRead := make(chan struct{})
		m.running.Go(func() {
			m.readAll()
			close(hasRead)
			for m.awaitNextReading() {
				m.readAll()
			}
		})
		select {
		case <-hasRead:
		case <-time.After(firstReadingWithin):
		}
	})
}

// Stop stops the monitor for good. The memory of all masters is unknown afterwards.
func (m *Monitor) Stop() {
	m.stop()
	m.starting.Do(func() {})
}

// Wait waits for the goroutines of a stopped monitor. Closing the client cancels their commands.
func (m *Monitor) Wait() { m.running.Wait() }

// Master returns the master with this Address, or nil if the monitor does not know it yet.
func (m *Monitor) Master(address string) *Master {
	m.Start()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.masters[address] == nil {
		signal(m.outdated)
	}
	return m.masters[address]
}

// Fullest returns the master with the highest share in use, or nil if the monitor knows none yet.
func (m *Monitor) Fullest() *Master {
	m.Start()
	return m.fullest()
}

func (m *Monitor) fullest() (fullest *Master) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, master := range m.masters {
		if fullest == nil || master.Last().Share() > fullest.Last().Share() {
			fullest = master
		}
	}
	return fullest
}

// awaitNextReading waits until the next reading is due. It returns false if the monitor has stopped.
func (m *Monitor) awaitNextReading() bool {
	select {
	case <-m.outdated:
	case <-time.After(backoff.Jitter(idleEvery)):
	case <-m.ctx.Done():
	}
	select {
	case <-time.After(busyEvery):
		return true
	case <-m.ctx.Done():
		return false
	}
}

func (m *Monitor) readAll() {
	clients, err := m.listMasters()
	if err != nil {
		return // the health monitor reports outages
	}
	var reads sync.WaitGroup
	for _, master := range m.track(clients) {
		reads.Go(func() { master.Read(m.ctx) })
	}
	reads.Wait()
}

// listMasters returns a client for each master, by Master.Address.
func (m *Monitor) listMasters() (map[string]redis.UniversalClient, error) {
	cluster, isCluster := m.client.(*redis.ClusterClient)
	if !isCluster {
		return map[string]redis.UniversalClient{"": m.client}, nil
	}
	ctx, cancel := context.WithTimeout(m.ctx, readTimeout)
	defer cancel()
	var mu sync.Mutex // ForEachMaster calls the function concurrently
	clients := make(map[string]redis.UniversalClient)
	err := slotmap.ForEachMaster(ctx, cluster, func(_ context.Context, master *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		clients[master.Options().Addr] = master
		return nil
	})
	return clients, err
}

// track replaces the known masters, and returns the new list.
func (m *Monitor) track(clients map[string]redis.UniversalClient) []*Master {
	_, isCluster := m.client.(*redis.ClusterClient)
	m.mu.Lock()
	defer m.mu.Unlock()
	for address, master := range m.masters {
		if isCluster && clients[address] != master.Client {
			master.stop()
			delete(m.masters, address)
		}
	}
	for address, client := range clients {
		if m.masters[address] == nil {
			m.masters[address] = m.startMaster(address, client)
		}
	}
	return slices.Collect(maps.Values(m.masters))
}

func (m *Monitor) startMaster(address string, client redis.UniversalClient) *Master {
	master := &Master{Address: address, Client: client, monitor: m, readings: make(chan struct{}, 1)}
	master.ctx, master.stop = context.WithCancel(m.ctx)
	m.running.Go(func() { m.tend(master.ctx, master) })
	return master
}

// report updates the metric of used memory after a reading, and warns once if the memory limit is unknown.
func (m *Monitor) report(usage Usage) {
	if m.ctx.Err() != nil {
		return
	}
	if fullest := m.fullest(); fullest != nil {
		m.tel.Metrics.MemoryUsed.Set(fullest.Last().Share())
	}
	if usage.Limit > 0 {
		return
	}
	m.warning.Do(func() {
		reason := "Redis reports no maxmemory; set it there, or set REDIS_MAX_MEMORY"
		if usage.Used == 0 {
			reason = "Redis does not answer INFO memory; grant +info"
		}
		m.tel.Log.Warn("the memory limit of Redis is unknown, so status events can fill it", "op", "memory", "reason", reason)
	})
}
