package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"
)

// counts are the results for the entries of one kind.
type counts struct {
	Copied      int `json:"copied"`
	Skipped     int `json:"skipped"`     // already in Redis, left unchanged
	Overwritten int `json:"overwritten"` // already in Redis, replaced

	// These fields count the results of comparing Redis with Badger. The comparison runs in a dry run, and after the
	// copy with --verify.
	Same      int `json:"same"`
	Different int `json:"different"`
	Missing   int `json:"missing"`
}

func (c *counts) add(more counts) {
	c.Copied += more.Copied
	c.Skipped += more.Skipped
	c.Overwritten += more.Overwritten
	c.Same += more.Same
	c.Different += more.Different
	c.Missing += more.Missing
}

// verifyFailed reports whether reading back found an error. Skipped entries may differ.
func (c *counts) verifyFailed() bool {
	return c.Missing > 0 || c.Different > c.Skipped
}

// rejection is an entry that could not be copied.
type rejection struct {
	Key    string `json:"key"`
	Reason string `json:"reason"`
}

// maxNamed is how many entries the report names of each sort: rejected, different and missing ones.
const maxNamed = 100

// report is the result of a migration, and shows its progress.
type report struct {
	Configs    counts      `json:"configs"`
	Metadata   counts      `json:"metadata"`
	Rejected   int         `json:"rejected"`
	Rejections []rejection `json:"rejections"` // the first maxNamed
	Seconds    float64     `json:"seconds"`
	Memory     int64       `json:"peak_memory_bytes"` // 0 if unknown

	// These fields are set if Redis was compared with the source. Each list has up to maxNamed keys, as Badger has them.
	Compared      string   `json:"compared,omitempty"` // a sentence about what the comparison shows
	DifferentKeys []string `json:"different_keys,omitempty"`
	MissingKeys   []string `json:"missing_keys,omitempty"` // not in a dry run, which has copied nothing

	Masters []masterBudget `json:"masters,omitempty"` // only in a dry run

	started time.Time
	mu      sync.Mutex               // guards the counts and rejections while the writers run
	done    int                      // how many configs and metadata entries this pass has processed
	bar     *progressbar.ProgressBar // nil without a terminal
}

// newReport returns a report that shows its progress if w is a terminal. total is the number of entries, or
// unknownTotal.
func newReport(w io.Writer, total int64) *report {
	r := &report{Rejections: []rejection{}, started: time.Now()}
	file, isFile := w.(*os.File)
	if isFile && term.IsTerminal(int(file.Fd())) {
		r.bar = progressbar.NewOptions64(total,
			progressbar.OptionSetWriter(w),
			progressbar.OptionShowCount(),
			progressbar.OptionShowIts(),
			progressbar.OptionSetItsString("entries"),
			progressbar.OptionSetPredictTime(true),
			progressbar.OptionThrottle(100*time.Millisecond),
			progressbar.OptionClearOnFinish(),
		)
	}
	return r
}

// startPass resets the progress and the rejections before a pass over the source. Each pass finds the same rejected
// entries, which would otherwise be counted twice.
func (r *report) startPass() {
	r.done, r.Rejected, r.Rejections = 0, 0, []rejection{}
	if r.bar != nil {
		r.bar.Reset()
	}
}

// progress adds n finished entries.
func (r *report) progress(n int) {
	r.mu.Lock()
	r.done += n
	r.mu.Unlock()
	if r.bar != nil {
		_ = r.bar.Add(n)
	}
}

func (r *report) countConfigs(more counts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Configs.add(more)
}

func (r *report) countMetadata(more counts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Metadata.add(more)
}

// name records the key of an entry that was compared, unless Redis has the same content.
func (r *report) name(key string, result counts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if result.Different > 0 && len(r.DifferentKeys) < maxNamed {
		r.DifferentKeys = append(r.DifferentKeys, key)
	}
	if result.Missing > 0 && len(r.MissingKeys) < maxNamed {
		r.MissingKeys = append(r.MissingKeys, key)
	}
}

// describeComparison states what a complete comparison with a source has shown.
func (r *report) describeComparison(from *source, s settings) {
	all := r.Configs
	all.add(r.Metadata)
	entries := fmt.Sprintf("Redis with %d entries", all.Same+all.Different+all.Missing)
	if s.newest > 0 {
		entries += fmt.Sprintf(" (--newest %d)", s.newest)
	}
	r.Compared = entries + " of the store's directory"
	if from.isBackup {
		r.Compared = entries + " of the backup. A backup has no end mark, so it may be truncated: " +
			"only --verify with the store's directory shows that nothing is missing"
	}
}

// reject records an entry that cannot be copied.
func (r *report) reject(key string, reason error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Rejected++
	if len(r.Rejections) < maxNamed {
		r.Rejections = append(r.Rejections, rejection{Key: key, Reason: reason.Error()})
	}
}

// end records time and memory, and removes the progress bar.
func (r *report) end() {
	r.Seconds = time.Since(r.started).Seconds()
	r.Memory = peakMemory()
	if r.bar != nil {
		_ = r.bar.Finish()
	}
}

// needsAttention reports whether entries were rejected or failed verification.
func (r *report) needsAttention(s settings) bool {
	if r.Rejected > 0 {
		return true
	}
	if s.dryRun { // it wrote nothing, so entries may be missing
		return false
	}
	return r.Configs.verifyFailed() || r.Metadata.verifyFailed()
}

// write prints the report as text or as JSON.
func (r *report) write(w io.Writer, s settings) error {
	slices.Sort(r.DifferentKeys)
	slices.Sort(r.MissingKeys)
	if s.dryRun {
		r.MissingKeys = nil
	}
	if s.json {
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "  ")
		return encoder.Encode(r)
	}

	r.Configs.write(w, "configs", s)
	r.Metadata.write(w, "metadata", s)
	if r.Compared != "" {
		_, _ = fmt.Fprintf(w, "compared  %s\n", r.Compared)
	}
	writeKeys(w, "different", r.DifferentKeys, r.Configs.Different+r.Metadata.Different)
	writeKeys(w, "missing", r.MissingKeys, r.Configs.Missing+r.Metadata.Missing)
	for _, master := range r.Masters {
		_, _ = fmt.Fprintf(w, "memory    %s\n", master)
	}
	for _, rejected := range r.Rejections {
		_, _ = fmt.Fprintf(w, "rejected  %q: %s\n", rejected.Key, rejected.Reason)
	}
	if more := r.Rejected - len(r.Rejections); more > 0 {
		_, _ = fmt.Fprintf(w, "rejected  %d more\n", more)
	}
	_, _ = fmt.Fprintf(w, "%d entries in %.1f s, peak memory %d MB\n", r.done, r.Seconds, r.Memory>>20)
	return nil
}

// writeKeys prints a line for each key, and one for those of the total that the report does not name.
func writeKeys(w io.Writer, sort string, keys []string, total int) {
	for _, key := range keys {
		_, _ = fmt.Fprintf(w, "%-9s %q\n", sort, key)
	}
	if more := total - len(keys); more > 0 && len(keys) > 0 {
		_, _ = fmt.Fprintf(w, "%-9s %d more\n", sort, more)
	}
}

// write prints the lines of one kind of entries.
func (c *counts) write(w io.Writer, kind string, s settings) {
	if s.dryRun {
		_, _ = fmt.Fprintf(w, "%-9s %d to copy; %d already in Redis, %d of them with different content\n", kind, c.Missing, c.Same+c.Different, c.Different)
		return
	}
	_, _ = fmt.Fprintf(w, "%-9s %d copied, %d skipped, %d overwritten\n", kind, c.Copied, c.Skipped, c.Overwritten)
	if s.verify {
		_, _ = fmt.Fprintf(w, "%-9s read back: %d identical, %d different, %d missing\n", "", c.Same, c.Different, c.Missing)
	}
}

// peakMemory returns the peak memory use of the process in bytes, or 0 if the system is not Linux.
func peakMemory() int64 {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kilobytes int64
	_, _ = fmt.Sscan(rest, &kilobytes)
	return kilobytes << 10
}
