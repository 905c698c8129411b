package contract

import (
	"sync/atomic"
	"testing"
)

// Tally counts the cases of one run of a suite. It is safe for concurrent use.
type Tally struct {
	suite  string
	cases  int
	passed atomic.Int64
}

// Suite returns the name of the suite, for example ConfigStore.
func (t *Tally) Suite() string { return t.suite }

// Cases returns how many cases the suite has.
func (t *Tally) Cases() int { return t.cases }

// Kept returns how many cases passed. Cases run in parallel after the suite's function has
// returned, so the number is final only in cleanups of the test that the suite was given, or of its
// parents.
func (t *Tally) Kept() int { return int(t.passed.Load()) }

// newTally returns a Tally that logs its count when t and its subtests have ended.
func newTally(t *testing.T, suite string, cases int) *Tally {
	t.Helper()
	tally := &Tally{suite: suite, cases: cases}
	t.Cleanup(func() {
		t.Logf("%-24s %3d of %3d cases passed   %s", suite, tally.Kept(), cases, t.Name())
	})
	return tally
}
