package sentinel

import "slices"

// Opinion is what the sentinels think of the master.
type Opinion int

// The opinions.
const (
	NoSentinel Opinion = iota // none responds
	Withheld                  // they respond, but this user may not query details
	Reachable                 // the master responds to them
	Failing                   // it does not respond to them either, or they are replacing it
)

// Opinion returns what the sentinels last reported about the master, and its address. It explains a failed check.
func (m *Master) Opinion() (opinion Opinion, addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.addr == "" || m.noneResponds:
		return NoSentinel, m.addr
	case slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.failing() }):
		return Failing, m.addr
	case slices.ContainsFunc(m.sentinels, func(s *sentinel) bool { return s.details != nil }):
		return Reachable, m.addr
	}
	return Withheld, m.addr
}
