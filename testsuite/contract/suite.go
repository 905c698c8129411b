package contract

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// testCase is one case of a suite. run tests it on a new backend.
type testCase[B any] struct {
	name string
	run  func(tb testing.TB, b B)
}

// run runs the cases in parallel, each on its own backend, and counts those that pass.
func run[B any](t *testing.T, suite string, all []testCase[B], open func(tb testing.TB) B) *Tally {
	t.Helper()
	tally := newTally(t, suite, len(all))
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, open(t))
			if !t.Failed() {
				tally.passed.Add(1)
			}
		})
	}
	return tally
}

// testTimeout limits each wait of a test. A correct backend never needs that long.
const testTimeout = 30 * time.Second

const (
	// shortTTL is the TTL of configs and sessions in the suites.
	shortTTL = time.Hour
	// clockTolerance is how much real time a case may take without affecting its TTL checks.
	clockTolerance = time.Minute
)

// wantEqual fails the test unless got is want.
func wantEqual[T any](tb testing.TB, what string, got, want T) {
	tb.Helper()
	if !reflect.DeepEqual(got, want) {
		tb.Fatalf("%s: got %.500s; want %.500s", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

// wantErr fails the test unless err is want.
func wantErr(tb testing.TB, what string, err, want error) {
	tb.Helper()
	if !errors.Is(err, want) {
		tb.Fatalf("%s: got the error %v; want %v", what, err, want)
	}
}

var must = testinfra.Must

// errOf returns the error of a call, without its result.
func errOf[T any](_ T, err error) error { return err }
