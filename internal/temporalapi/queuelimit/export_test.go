//go:build integration

package queuelimit

// Claims returns the number of attempts that wait in Claim.
func (p *Pool) Claims() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.claims)
}

// Pollers returns the number of pollers that wait in ReserveSlot.
func (p *Pool) Pollers() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.pollers)
}
