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

// WakesAtEndOfDebt reports whether the supplier would now wait for the exact end of a debt.
func (p *Pool) WakesAtEndOfDebt() bool { return (&supplier{Pool: p}).endOfDebt(p.State()) != nil }
