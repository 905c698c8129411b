//go:build nightly

package browser

import (
	"bufio"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

const (
	manyWorkflows = 10_000
	// maxMemoryMB is for each of the commands.
	maxMemoryMB = 150
)

// busyScene has 10,000 workflows with five tasks each, of which the last one runs.
func busyScene(t *testing.T) *scene {
	t.Helper()
	s := newScene(t)
	for i := range manyWorkflows {
		w := s.start(fmt.Sprint("order-", i), "checkout", "", float64(manyWorkflows-i))
		w.done(0, 0, "check").done(0, 0, "reserve").done(0, 0, "charge").done(0, 0, "label").task(0, "ship", 1, notifier.StatusRunning, "")
	}
	s.flush()
	return s
}

func TestCommands_with_10000_workflows(t *testing.T) {
	s := busyScene(t)
	server := s.serve()
	page := openPage(t, server.url+"/?search=order-0")
	page.waitForText("#list", "order-0") // the oldest
	page.search("ship")
	page.waitForText("#list", "Running 10000")
	wantSmall(t, "serve", server.cmd)

	began := time.Now()
	watch := exec.CommandContext(t.Context(), server.program, "watch", "--all", "--json", "--redis", s.redis.URL())
	out, err := watch.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := watch.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = watch.Wait() }) // the context has killed it
	lines := bufio.NewScanner(out)
	const statesPerWorkflow = 6 // its own, and those of five tasks
	for i := range statesPerWorkflow * manyWorkflows {
		if !lines.Scan() {
			t.Fatalf("watch ended after %d states", i)
		}
	}
	t.Logf("watch had printed all states after %v", time.Since(began).Round(100*time.Millisecond))
	wantSmall(t, "watch --all --json", watch)
}

func wantSmall(t *testing.T, name string, cmd *exec.Cmd) {
	t.Helper()
	mb := memoryMB(t, cmd)
	t.Logf("%s takes %d MB", name, mb)
	if mb > maxMemoryMB {
		t.Errorf("%s takes more than %d MB", name, maxMemoryMB)
	}
}
