// Package leak fails a package's tests if they leave goroutines or temporary files behind.
package leak

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/goleak"
)

// Main runs the tests with Check, and exits. Call it from TestMain.
func Main(m *testing.M) {
	os.Exit(Check(m.Run)) //nolint:forbidigo // TestMain ends the process
}

// checkedEnv is set while Check runs. A process that a test has started may be killed, so only its parent checks.
const checkedEnv = "TEMPORAL_REDIS_TEST_LEAKS_CHECKED"

// Check calls run, which runs the tests and returns their exit code. If they have passed but left something behind, Check
// prints that and returns 1. The tests get a temporary directory of their own, so the files of other programs do not count.
// Goroutines that are in one of the ignored functions do not count either; name only functions of other libraries.
func Check(run func() int, ignored ...string) (exitCode int) {
	if os.Getenv(checkedEnv) != "" {
		return run()
	}
	dir, err := os.MkdirTemp("", "test-")
	if err != nil {
		return report(err)
	}
	defer func() { _ = os.Remove(dir) }() // the directory stays if it has leftovers, or the logs of a failed test
	// Under root, PostgreSQL runs as another user, who has to reach its own directory inside this one.
	passable := os.Chmod(dir, 0o711) //nolint:gosec // others can neither list nor change the directory
	if err := errors.Join(passable, os.Setenv("TMPDIR", dir), os.Setenv(checkedEnv, "1")); err != nil {
		return report(err)
	}
	if code := run(); code != 0 {
		return code
	}
	return report(errors.Join(findGoroutines(ignored), findFiles(dir)))
}

func report(err error) (exitCode int) {
	if err == nil {
		return 0
	}
	fmt.Fprintln(os.Stderr, "leak:", err)
	return 1
}

// maxSearches limits the wait for goroutines that are ending. A search looks 20 times within half a second. A count,
// unlike a deadline, is not used up while a busy machine stalls the process.
const maxSearches = 8

func findGoroutines(ignored []string) (err error) {
	// go-redis tries to reach a server that is down until up to a second after the client's Close.
	options := []goleak.Option{goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9/internal/pool.(*ConnPool).tryDial")}
	for _, function := range ignored {
		options = append(options, goleak.IgnoreAnyFunction(function))
	}
	for range maxSearches {
		if err = goleak.Find(options...); err == nil {
			break
		}
	}
	return err
}

func findFiles(dir string) error {
	left, err := os.ReadDir(dir)
	for _, file := range left {
		err = errors.Join(err, fmt.Errorf("the temporary file %s was not removed", filepath.Join(dir, file.Name())))
	}
	return err
}
