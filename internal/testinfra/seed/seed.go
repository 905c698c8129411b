// Package seed returns the seed of random values in tests: the variable SEED, or 1. `make nightly`
// chooses a new seed for each run and prints it; `make nightly SEED=n` repeats a run.
package seed

import (
	"flag"
	"os"
	"strconv"
)

// Get returns the seed.
func Get() uint64 {
	n, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	if err != nil || n == 0 {
		return 1
	}
	return n
}

// Rapid sets the seed of a package's property tests. Call it in TestMain. The flag -rapid.seed
// overrides it.
func Rapid() {
	if err := flag.Set("rapid.seed", strconv.FormatUint(Get(), 10)); err != nil {
		panic(err) // the package has no property tests
	}
}
