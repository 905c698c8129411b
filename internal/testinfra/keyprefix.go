package testinfra

import "testing"

// WithKeyPrefix is a test whose Redis backends from package testsuite/contract start their keys and channels with
// Prefix instead of "contract".
type WithKeyPrefix struct {
	testing.TB
	Prefix string
}
