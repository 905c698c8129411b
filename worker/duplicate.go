package worker

import (
	"errors"
	"maps"
	"slices"

	"go.temporal.io/sdk/interceptor"
)

// errTwoPlugins says that a client or worker has two instances of the plugin. That happens if a
// client and its worker are given one each.
var errTwoPlugins = errors.New("two instances of the plugin " + Name + " are on one client or worker, and only the first acts; " +
	"a worker has the plugins of its client: make one instance, and give it to the client")

// ownedClientInterceptor and ownedWorkerInterceptor are the plugin's interceptors. They know their
// plugin, so that a second instance finds the first one.
type (
	ownedClientInterceptor struct {
		interceptor.ClientInterceptor
		plugin *Plugin
	}
	ownedWorkerInterceptor struct {
		interceptor.WorkerInterceptor
		plugin *Plugin
	}
)

func (i ownedClientInterceptor) owner() *Plugin { return i.plugin }
func (i ownedWorkerInterceptor) owner() *Plugin { return i.plugin }

// pluginAmong returns the instance of the plugin that owns one of the interceptors, or nil.
func pluginAmong[I any](interceptors []I) *Plugin {
	for _, one := range interceptors {
		if owned, ok := any(one).(interface{ owner() *Plugin }); ok {
			return owned.owner()
		}
	}
	return nil
}

func (p *Plugin) warnOfDuplicate() {
	p.options.Logger.Warn("this instance of the plugin does nothing here", "error", errTwoPlugins)
}

// equivalent reports whether activities run the same way with both options.
func (o Options) equivalent(other Options) bool {
	samePolicies := o.DefaultPolicy == other.DefaultPolicy && maps.Equal(o.Policies, other.Policies)
	sameServers := o.Redis.URL == other.Redis.URL && o.Redis.Client == other.Redis.Client && slices.Equal(o.LockURLs, other.LockURLs)
	sameLimits := maps.Equal(o.QueueLimits, other.QueueLimits)
	return samePolicies && sameLimits && sameServers && o.Redis.Namespace == other.Redis.Namespace
}
