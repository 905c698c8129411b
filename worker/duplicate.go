package worker

import (
	"errors"

	"go.temporal.io/sdk/interceptor"
)

// errTwoPlugins reports that a client or worker has two instances of the plugin. That happens if a
// client and its worker are given one each.
var errTwoPlugins = errors.New("two instances of the plugin " + Name + " are on one client or worker, and only the first is used; " +
	"a worker inherits the plugins of its client: create one instance, and give it to the client")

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
