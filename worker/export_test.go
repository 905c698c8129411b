package worker

import "github.com/compozy/temporal-redis/redisstate"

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

// Enter uses Redis, as an interceptor does, until leave is called.
func (p *Plugin) Enter() (leave func(), err error) {
	_, leave, err = workerHost{p}.Enter()
	return leave, err
}
