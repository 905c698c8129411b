package accounts

import (
	"slices"
	"sync"
)

// unlimited is global, because a request without an activity's context leads to no plugin.
var unlimited unlimitedHosts

// unlimitedHosts warns of requests that lack the context of an activity. It is safe for concurrent use.
type unlimitedHosts struct {
	mu     sync.Mutex
	open   []*Registry
	warned map[string]bool // by host
}

func (u *unlimitedHosts) register(r *Registry) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.open = append(u.open, r)
}

func (u *unlimitedHosts) unregister(r *Registry) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.open = slices.DeleteFunc(u.open, func(other *Registry) bool { return other == r })
}

// warn logs once for each host, if a plugin runs in the process.
func (u *unlimitedHosts) warn(host string) {
	if r := u.first(host); r != nil { // without the mutex, since a log handler may send requests
		r.log.Warn("the Transport does not limit a request that lacks the context of an activity; "+
			"pass that context to the API's client, as with http.NewRequestWithContext", "op", "transport", "host", printable(host))
	}
}

// first returns a registry that can log, the first time that there is one for a host.
func (u *unlimitedHosts) first(host string) *Registry {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.open) == 0 || u.warned[host] || len(u.warned) >= maxHosts {
		return nil
	}
	if u.warned == nil {
		u.warned = make(map[string]bool)
	}
	u.warned[host] = true
	return u.open[len(u.open)-1]
}
