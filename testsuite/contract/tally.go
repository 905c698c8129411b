package contract

import (
	"errors"
	"fmt"
	"os"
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
		line := fmt.Sprintf("%-24s %3d of %3d cases passed   %s", suite, tally.Kept(), cases, t.Name())
		t.Log(line)
		if err := appendLine(os.Getenv(TallyFile), line); err != nil {
			t.Errorf("%s: %v", TallyFile, err)
		}
	})
	return tally
}

// TallyFile is the environment variable that names a file to which each suite appends a line with
// the number of passed cases, since go test does not show the logs of passed tests. Defaults to
// none.
//
// Deprecated: Run go test with -v, or call [Tally.Kept].
const TallyFile = "TEMPORAL_REDIS_TEST_TALLY"

func appendLine(file, line string) error {
	if file == "" {
		return nil
	}
	f, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n") // in one write, so that lines of several processes do not mix
	return errors.Join(err, f.Close())
}
