package cli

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

// ScanWatcher tracks the progress of a command's key scan, which takes long in a large Redis.
type ScanWatcher struct{ Progress locklist.Progress }

// WatchScan returns a new watcher, and a context that makes scans report their progress to that watcher.
func WatchScan(ctx context.Context) (context.Context, *ScanWatcher) {
	w := new(ScanWatcher)
	return locklist.WithQuery(ctx, locklist.Query{Progress: &w.Progress}), w
}

// Await calls wait, and meanwhile shows the progress after a label if the standard error is a terminal.
func (w *ScanWatcher) Await(ctx context.Context, s Streams, label string, wait func() error) error {
	finished := make(chan struct{})
	var drawing sync.WaitGroup
	if IsTerminal(s.Err) {
		drawing.Go(func() { w.drawUntil(finished, s.Err, label) })
	}
	err := wait()
	close(finished)
	drawing.Wait()

	if err == nil || w.Progress.Scanned.Load() == 0 {
		return err
	}
	// If ctx ended during the scan, replace the error, which would claim that a healthy Redis is unavailable.
	if IsPastDeadline(ctx) {
		return fmt.Errorf("--timeout expired during the scan of Redis, after %s; raise it, or leave it out", w.scanned())
	}
	if ctx.Err() != nil {
		return fmt.Errorf("the scan of Redis was interrupted after %s", w.scanned())
	}
	return err
}

func (w *ScanWatcher) drawUntil(finished <-chan struct{}, terminal io.Writer, label string) {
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
		if w.Progress.Scanned.Load() == 0 {
			continue
		}
		line := label + ": " + w.scanned()
		if width := TerminalWidth(terminal); width > 0 { // a line that wraps could not be erased
			line = runewidth.Truncate(line, width-1, "")
		}
		_, _ = io.WriteString(terminal, erase+line)
		erase = clearLine
	}
}

// scanned returns "1.2M of 5M keys", or "1.2M keys" if the total is unknown.
func (w *ScanWatcher) scanned() string {
	scanned := float64(w.Progress.Scanned.Load())
	total := float64(w.Progress.Total.Load())
	if total == 0 {
		return Compact(scanned) + " keys"
	}
	return Compact(min(scanned, total)) + " of " + Compact(total) + " keys"
}

// IsPastDeadline reports whether the deadline of ctx has passed. It does not use ctx.Err, because a
// connection can notice the deadline before the context does.
func IsPastDeadline(ctx context.Context) bool {
	deadline, isSet := ctx.Deadline()
	return isSet && time.Until(deadline) <= 0
}
