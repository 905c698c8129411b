package testinfra

import "testing"

// WithKeyPrefix wraps a testing.TB. If it is passed to the Redis backends of package testsuite/contract, they start
// their keys and channels with Prefix instead of "contract".
type WithKeyPrefix struct {
	testing.TB
	Prefix string
}
