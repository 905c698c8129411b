//go:build integration

package limits

import "time"

var StoreReport = storeReport

// RequestSize returns the numbers of keys and arguments of the next sync.
func (v *View) RequestSize() (keys, args int) {
	req := (&syncer{View: v}).newRequest()
	return len(req.keys), len(req.args)
}

// ReviewAfterIdleness acts as if no name had been used for forgetAfter, and reports whether any name is left.
func (v *View) ReviewAfterIdleness() (inUse bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.review(time.Now().Add(forgetAfter))
}

func (v *View) IsFresh() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.isFresh(time.Now())
}

func (v *View) SkipCensusDelay(id ID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.entries[id].census.since = time.Now().Add(-censusDelay)
}
