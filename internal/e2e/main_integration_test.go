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
	os.Exit(leak.Check(func() int { return runWithTemporal(m) }))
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

// runWithTemporal runs the tests beside a Temporal server.
func runWithTemporal(m *testing.M) (exitCode int) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	addr, stop, err := devserver.Shared(ctx)
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	defer stop()
	temporalAddr = addr
	return m.Run()
}
