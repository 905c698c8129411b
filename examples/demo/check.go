package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/compozy/temporal-redis/redisstate"
)

const charges = 3 // of the order

// check compares what happened with what the plugin promises, and prints both.
func (d *demo) check(ctx context.Context, s *seen, out io.Writer) error {
	log, err := os.ReadFile(d.log) //nolint:gosec // created by this process
	if err != nil {
		return err
	}
	configs, history, err := d.sizes(ctx)
	if err != nil {
		return err
	}
	work := readLog(string(log))
	slices.Sort(s.delays)
	delay := s.delays[len(s.delays)/2]

	failed := false
	report := func(ok bool, format string, args ...any) {
		word := "ok  "
		if !ok {
			word = "FAIL"
			failed = true
		}
		_, _ = fmt.Fprintf(out, word+"  "+format+"\n", args...)
	}
	_, _ = fmt.Fprintln(out)
	report(work.started == charges, "the code ran %d times for %d charges", work.started, charges)
	if d.killable != nil {
		waited := s.outage > 0 && len(s.paused) > 0
		report(waited, "Redis was unavailable for %.1f s: %d charge waited for it, and none failed", s.outage.Seconds(), len(s.paused))
	}
	report(work.maxConcurrent == 1, "at most %d charge ran at a time, according to the workers' log", work.maxConcurrent)
	report(work.rising, "each charge had a higher fencing token than the one before")
	report(history < configs, "%d kB of configs stayed out of Temporal's history, which has %d kB", configs/1000, history/1000)
	report(delay < time.Second, "a status was on the screen after %s (median)", delay.Round(100*time.Microsecond))
	if failed {
		return errors.New("a check failed")
	}
	return nil
}

// work is what the workers logged.
type work struct {
	started, maxConcurrent int
	rising                 bool // each fencing token was higher than the one before
}

var logged = regexp.MustCompile(`(?m) (?:charging \d+ under fence (\d+)|charged \d+)$`)

// readLog reads the lines that chargeCard logs at its start and its end.
func readLog(log string) work {
	w := work{rising: true}
	var running int
	var lastFence uint64
	for _, match := range logged.FindAllStringSubmatch(log, -1) {
		fenceText := match[1]
		if fenceText == "" { // a charge has ended
			running--
			continue
		}
		running++
		w.started++
		w.maxConcurrent = max(w.maxConcurrent, running)
		fence, err := strconv.ParseUint(fenceText, 10, 64)
		if err != nil || fence <= lastFence {
			w.rising = false
		}
		lastFence = fence
	}
	return w
}

// sizes returns the bytes of the order's configs and of its history.
func (d *demo) sizes(ctx context.Context) (configs, history int, err error) {
	store, err := d.plugin.Store(ctx)
	if err != nil {
		return 0, 0, err
	}
	for key, err := range store.Scan(ctx, redisstate.Scope{Workflow: d.order}) {
		if err != nil {
			return 0, 0, err
		}
		config, err := store.Get(ctx, key)
		if err != nil {
			return 0, 0, err
		}
		configs += len(config.JSON())
	}
	run, err := d.temporal.DescribeWorkflowExecution(ctx, d.order, "")
	return configs, int(run.GetWorkflowExecutionInfo().GetHistorySizeBytes()), err
}
