package accounts

import (
	"slices"
	"strings"
	"sync"
)

// unlimited logs the warnings about requests that are sent without an activity's context. It is a global variable,
// because such a request has no reference to a plugin or its logger.
var unlimited unlimitedHosts

// unlimitedHosts warns of requests that the transport cannot limit, because they lack the context of an activity. It is
// safe for concurrent use.
type unlimitedHosts struct {
	mu     sync.Mutex
	open   []*Registry
	warned map[string]bool // warned has the hosts for which the warning was logged.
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

// warn logs that a request to a host is not limited. It logs once for each host, and only if a plugin runs in the
// process.
func (u *unlimitedHosts) warn(host string) {
	if r := u.first(host); r != nil {
		// The mutex is not held while logging, because a log handler may itself send requests through a Transport.
		r.log.Warn("the Transport does not limit a request that lacks the context of an activity; "+
			"pass that context to the API's client, as with http.NewRequestWithContext", "op", "transport", "host", printable(host))
	}
}

// first returns a registry whose logger should warn about the host, and records the host in u.warned. It returns nil if
// no warning is due: the host was already recorded, u.warned has maxHosts entries, or no registry is open.
func (u *unlimitedHosts) first(host string) *Registry {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.open) == 0 || u.warned[host] || len(u.warned) >= maxHosts {
		return nil
	}
	if u.warned == nil {
		u.warned = make(map[string]bool)
	}
	u.warned[strings.Clone(host)] = true
	return u.open[len(u.open)-1]
}
