package worker

import (
	"context"

	"github.com/compozy/temporal-redis/redisstate"
)

const ReadyTimeout = readyTimeout

var AddVersion = addVersion

// Available is what the interceptors learn about Redis and the lock masters.
func (p *Plugin) Available() bool { return p.current().conns.Available() }

// HealthMonitors returns the monitor of the configs, followed by those for locks.
func (p *Plugin) HealthMonitors() (all []*redisstate.Health) {
	for _, conn := range p.current().conns.all {
		all = append(all, conn.Health())
	}
	return all
}

// Workers returns how many workers the plugin remembers.
func (p *Plugin) Workers() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.workers)
}

// GoEnding runs a query for how a workflow ended.
func (p *Plugin) GoEnding(query func(context.Context)) { workerHost{plugin: p}.GoEnding(query) }

// IsFailing is what decides whether a retry waits for Redis.
func (p *Plugin) IsFailing() bool { return workerHost{plugin: p}.IsFailing() }

// CheckMasters is called before a retry decides whether to wait.
func (p *Plugin) CheckMasters(ctx context.Context) { workerHost{plugin: p}.CheckMasters(ctx) }
