//go:build integration

package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"go.temporal.io/sdk/worker"
	"go.uber.org/goleak"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
)

// temporalAddr is the development server that all tests share.
var temporalAddr string

func TestMain(m *testing.M) {
	if size, ok := devserver.StickyCacheSize(); ok {
		worker.SetStickyWorkflowCacheSize(size)
	}
	addSlotsForWaitingTests()
	exitCode, err := runWithTemporal(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
	}
	os.Exit(exitCode)
}

// waitingTests is the number of tests that mostly wait for an outage to end, for a minute or
// more. They get slots in addition to those of -parallel.
const waitingTests = 2

func addSlotsForWaitingTests() {
	flag.Parse()
	parallel := flag.Lookup("test.parallel").Value
	if n, err := strconv.Atoi(parallel.String()); err == nil {
		_ = parallel.Set(strconv.Itoa(n + waitingTests))
	}
}

// runWithTemporal runs the tests beside a Temporal server, and then looks for goroutines that they have left.
func runWithTemporal(m *testing.M) (exitCode int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	addr, stop, err := devserver.Shared(ctx)
	if err != nil {
		return 1, err
	}
	temporalAddr = addr
	exitCode = m.Run()
	stop()

	if exitCode != 0 {
		return exitCode, nil
	}
	if err := goleak.Find(leak.DeadDial()); err != nil {
		return 1, err
	}
	return 0, nil
}
