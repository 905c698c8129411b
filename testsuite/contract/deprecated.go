package contract

import "testing"

// ConfigStoreElsewhere runs the same cases as [ConfigStore].
//
// Deprecated: Use ConfigStore.
func ConfigStoreElsewhere(t *testing.T, open func(tb testing.TB) ConfigStoreBackend) *Tally {
	t.Helper()
	return ConfigStore(t, open)
}
