package main

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/environ"
)

// settings are the arguments of the command.
type settings struct {
	source            string
	temporalNamespace string
	namespace         string // the prefix of the Redis keys
	onConflict        string
	ttl               time.Duration
	newest            int // how many of the newest entries to copy; 0 means all
	dryRun            bool
	verify            bool
	json              bool
}

// Values of --on-conflict: what to do with a key that already exists in Redis.
const (
	onConflictSkip      = "skip"
	onConflictOverwrite = "overwrite"
	onConflictFail      = "fail"
)

const usage = "usage: badger2redis [flags] SOURCE\n\n" +
	"SOURCE is the directory of a Badger store, a file from `badger backup`, or - for standard input.\n\n"

// parseFlags returns the settings. It also writes its error to stderr.
func parseFlags(args []string, env environ.Lookup, stderr io.Writer) (settings, error) {
	var s settings
	variable, _ := environ.Clean(env)(environ.TemporalNamespace)
	f := flag.NewFlagSet("badger2redis", flag.ContinueOnError)
	f.SetOutput(stderr)
	f.Usage = func() {
		_, _ = fmt.Fprint(stderr, usage)
		f.PrintDefaults()
	}
	f.StringVar(&s.temporalNamespace, "temporal-namespace", cmp.Or(variable, "default"),
		"the Temporal `namespace` of the workers that will read the configs; TEMPORAL_NAMESPACE sets the default")
	f.StringVar(&s.namespace, "namespace", "", "key `prefix`, if the workers set one (default REDIS_NAMESPACE, else derived from the Temporal namespace)")
	f.DurationVar(&s.ttl, "ttl", 0, "TTL for entries that have none in Badger (default REDIS_TTL, else 24h)")
	f.StringVar(&s.onConflict, "on-conflict", onConflictSkip, "what to do with entries that already exist in Redis: skip, overwrite or fail")
	f.IntVar(&s.newest, "newest", 0, "copy only this `number` of entries, the most recently written ones (default all)")
	f.BoolVar(&s.dryRun, "dry-run", false, "validate and count all entries, and estimate their memory, but write nothing")
	f.BoolVar(&s.verify, "verify", false, "after the copy, read everything back and compare it")
	f.BoolVar(&s.json, "json", false, "write the report as JSON")
	if err := f.Parse(args); err != nil {
		return s, err
	}

	if err := s.check(f.Args()); err != nil {
		_, _ = fmt.Fprintf(stderr, "badger2redis: %v (see badger2redis --help)\n", err)
		return s, err
	}
	s.source = f.Arg(0)
	return s, nil
}

// check validates the flags and the arguments that follow them.
func (s settings) check(args []string) error {
	switch {
	case len(args) > 1 && strings.HasPrefix(args[1], "-"):
		return fmt.Errorf("put %s before the source", args[1])
	case len(args) != 1:
		return fmt.Errorf("expected one source, got %d", len(args))
	case s.onConflict != onConflictSkip && s.onConflict != onConflictOverwrite && s.onConflict != onConflictFail:
		return fmt.Errorf("--on-conflict is %q; use skip, overwrite or fail", s.onConflict)
	case s.newest < 0:
		return fmt.Errorf("--newest is %d; use a number of entries, like 100000", s.newest)
	case s.ttl < 0 || s.ttl%time.Millisecond != 0:
		return fmt.Errorf("--ttl is %v; use whole milliseconds, like 24h", s.ttl)
	}
	return nil
}
