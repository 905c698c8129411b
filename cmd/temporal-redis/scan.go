package main

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/mattn/go-runewidth"

	"github.com/compozy/temporal-redis/internal/bridge/locklist"
)

const (
	// progressEvery is how often the progress of a scan is drawn. A shorter scan shows none.
	progressEvery = 500 * time.Millisecond
	// clearLine returns a terminal's cursor to the start of its line, and erases the line.
	clearLine = "\r\x1b[K"
)

// scanWatcher tracks the progress of a command's key scan, which takes long in a large Redis.
type scanWatcher struct{ progress locklist.Progress }

// watchScan returns a new watcher, and a context that makes scans report their progress to that watcher.
func watchScan(ctx context.Context) (context.Context, *scanWatcher) {
	w := new(scanWatcher)
	return locklist.WithQuery(ctx, locklist.Query{Progress: &w.progress}), w
}

// await calls wait, and meanwhile shows the progress after a label if the standard error is a terminal.
func (w *scanWatcher) await(ctx context.Context, s streams, label string, wait func() error) error {
	finished := make(chan struct{})
	var drawing sync.WaitGroup
	if isTerminal(s.err) {
		drawing.Go(func() { w.drawUntil(finished, s.err, label) })
	}
	err := wait()
	close(finished)
	drawing.Wait()

	if err == nil || w.progress.Scanned.Load() == 0 {
		return err
	}
	// If ctx ended during the scan, replace the error, which would claim that a healthy Redis is unavailable.
	if isPastDeadline(ctx) {
		return fmt.Errorf("--timeout expired during the scan of Redis, after %s; raise it, or leave it out", w.scanned())
	}
	if ctx.Err() != nil {
		return fmt.Errorf("the scan of Redis was interrupted after %s", w.scanned())
	}
	return err
}

func (w *scanWatcher) drawUntil(finished <-chan struct{}, terminal io.Writer, label string) {
	ticker := time.NewTicker(progressEvery)
	defer ticker.Stop()
	erase := ""
	for {
		select {
		case <-finished:
			_, _ = io.WriteString(terminal, erase)
			return
		case <-ticker.C:
		}
		if w.progress.Scanned.Load() == 0 {
			continue
		}
		line := label + ": " + w.scanned()
		if width := terminalWidth(terminal); width > 0 { // a line that wraps could not be erased
			line = runewidth.Truncate(line, width-1, "")
		}
		_, _ = io.WriteString(terminal, erase+line)
		erase = clearLine
	}
}

// scanned returns "1.2M of 5M keys", or "1.2M keys" if the total is unknown.
func (w *scanWatcher) scanned() string {
	scanned := float64(w.progress.Scanned.Load())
	total := float64(w.progress.Total.Load())
	if total == 0 {
		return compact(scanned) + " keys"
	}
	return compact(min(scanned, total)) + " of " + compact(total) + " keys"
}

// isPastDeadline reports whether the deadline of ctx has passed. It does not use ctx.Err, because a
// connection can notice the deadline before the context does.
func isPastDeadline(ctx context.Context) bool {
	deadline, isSet := ctx.Deadline()
	return isSet && time.Until(deadline) <= 0
}
