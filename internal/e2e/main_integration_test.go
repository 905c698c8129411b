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
	os.Exit(run(m))
}

// waitingTests is the number of tests that mostly wait for an outage to end, for a minute or
// more. They get slots in addition to those of -parallel.
const waitingTests = 2

func run(m *testing.M) (code int) {
	flag.Parse()
	slots := flag.Lookup("test.parallel")
	if n, err := strconv.Atoi(slots.Value.String()); err == nil {
		_ = slots.Value.Set(strconv.Itoa(n + waitingTests))
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	addr, stop, err := devserver.Shared(ctx)
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	temporalAddr = addr
	code = m.Run()
	stop()
	if code == 0 {
		if err := goleak.Find(leak.DeadDial()); err != nil {
			fmt.Fprintln(os.Stderr, "e2e:", err)
			return 1
		}
	}
	return code
}
