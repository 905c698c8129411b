// Command badger2redis copies task configs from the embedded Badger store of Compozy's workers into
// Redis, where workers with the plugin find them at once.
//
//	badger2redis [flags] SOURCE
//
// SOURCE is the store's directory, a file that `badger backup` wrote, or - for such a backup
// on standard input. The command does not change it. It connects to Redis by the same
// variables as the workers, REDIS_URL and others. See docs/migration.md.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/redisstate"
)

// Exit codes.
const (
	exitFailed      = 1 // an error, or some entries were not copied
	exitUsage       = 2
	exitInterrupted = 130
)

// mute discards the log of the Redis client, since errors are reported anyway.
type mute struct{}

// Printf implements the client's logger.
func (mute) Printf(context.Context, string, ...any) {}

func main() {
	redis.SetLogger(mute{})
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], os.LookupEnv, os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// settings are the flags.
type settings struct {
	source, temporal, namespace, onConflict string
	ttl                                     time.Duration
	dryRun, verify, json                    bool
}

func parse(args []string, stderr io.Writer) (settings, error) {
	var s settings
	f := flag.NewFlagSet("badger2redis", flag.ContinueOnError)
	f.SetOutput(stderr)
	f.Usage = func() {
		_, _ = fmt.Fprint(stderr, "usage: badger2redis [flags] SOURCE\n\nSOURCE is the directory of a Badger store, a file from `badger backup`, or - for standard input.\n\n")
		f.PrintDefaults()
	}
	f.StringVar(&s.temporal, "temporal-namespace", "default", "the Temporal `namespace` whose workers are to find the configs")
	f.StringVar(&s.namespace, "namespace", "", "`prefix` of the keys, if the workers set one (default REDIS_NAMESPACE, else by the Temporal namespace)")
	f.DurationVar(&s.ttl, "ttl", 0, "time to live of entries that have none in Badger (default REDIS_TTL, else 24h)")
	f.StringVar(&s.onConflict, "on-conflict", skip, "what to do with entries that Redis has already: skip, overwrite or fail")
	f.BoolVar(&s.dryRun, "dry-run", false, "check all entries and count them, but write nothing")
	f.BoolVar(&s.verify, "verify", false, "read everything back and compare it")
	f.BoolVar(&s.json, "json", false, "write the report as JSON")
	if err := f.Parse(args); err != nil {
		return s, err
	}
	var wrong error
	s.source = f.Arg(0)
	switch {
	case f.NArg() > 1 && strings.HasPrefix(f.Arg(1), "-"):
		wrong = fmt.Errorf("write %s before the source", f.Arg(1))
	case f.NArg() != 1:
		wrong = fmt.Errorf("want one source, got %d", f.NArg())
	case s.onConflict != skip && s.onConflict != overwrite && s.onConflict != failing:
		wrong = fmt.Errorf("--on-conflict is %q; use skip, overwrite or fail", s.onConflict)
	case s.ttl < 0 || s.ttl%time.Millisecond != 0:
		wrong = fmt.Errorf("--ttl is %v; use whole milliseconds, like 24h", s.ttl)
	}
	if wrong != nil {
		_, _ = fmt.Fprintf(stderr, "badger2redis: %v (badger2redis --help tells more)\n", wrong)
	}
	return s, wrong
}

func run(ctx context.Context, args []string, env func(string) (string, bool), stdin io.Reader, stdout, stderr io.Writer) int {
	s, err := parse(args, stderr)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err != nil:
		return exitUsage
	}
	r, err := migrate(ctx, s, env, stdin, stderr)
	if r != nil {
		if s.json {
			err = errors.Join(err, r.writeJSON(stdout))
		} else {
			r.write(stdout, s.dryRun, s.verify)
		}
	}
	switch {
	case ctx.Err() != nil:
		_, _ = fmt.Fprintln(stderr, "badger2redis: interrupted; run it again to copy the rest")
		return exitInterrupted
	case err != nil:
		_, _ = fmt.Fprintf(stderr, "badger2redis: %v\n", err)
		if r != nil && !errors.Is(err, errConflict) {
			_, _ = fmt.Fprintln(stderr, "badger2redis: what was copied stays; run it again to copy the rest")
		}
		return exitFailed
	case r.failed(s.dryRun):
		return exitFailed
	}
	return 0
}

// migrate copies the entries. The report is nil if it failed before it began.
func migrate(ctx context.Context, s settings, env func(string) (string, bool), stdin io.Reader, stderr io.Writer) (_ *report, err error) {
	store, o, closeRedis, err := openRedis(ctx, s, env, stderr)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, closeRedis()) }()
	old, err := openSource(s.source, stdin)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	m := &migration{
		store: store, ttl: o.TTL, maxBytes: cmp.Or(o.MaxConfigBytes, redisstate.DefaultMaxConfigBytes),
		onConflict: s.onConflict, dryRun: s.dryRun, verify: s.verify, report: newReport(stderr, old.total),
	}
	defer m.report.end()
	return m.report, m.run(ctx, old)
}

// openRedis connects like the workers do.
func openRedis(
	ctx context.Context, s settings, env func(string) (string, bool), stderr io.Writer,
) (*redisstate.Store, redisstate.Options, func() error, error) {
	o, err := redisstate.OptionsFromEnv(redisstate.Options{
		Namespace: s.namespace, TTL: s.ttl,
		FixedTTL: true, NearCacheBytes: -1, // --verify must read from Redis and must not extend times to live
		Registerer: prometheus.NewRegistry(), SlowThreshold: -1,
		Logger: slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}, env)
	if err != nil {
		return nil, o, nil, err
	}
	switch {
	case o.URL == "":
		return nil, o, nil, errors.New("no Redis given; set REDIS_URL, like redis://localhost:6379")
	case strings.HasPrefix(o.URL, "embedded:"):
		return nil, o, nil, errors.New("embedded:// is a Redis inside this process, which ends with it; set REDIS_URL to the workers' Redis server")
	}
	o.Namespace = cmp.Or(o.Namespace, keys.NamespaceFor(s.temporal))
	o.TTL = cmp.Or(o.TTL, redisstate.DefaultTTL)
	conn, err := redisstate.Connect(ctx, o)
	if err != nil {
		return nil, o, nil, err
	}
	if _, err := conn.Inspect(ctx); err != nil {
		return nil, o, nil, errors.Join(err, conn.Close())
	}
	store, err := redisstate.NewStore(conn.Client(), o)
	if err != nil {
		return nil, o, nil, errors.Join(err, conn.Close())
	}
	_, _ = fmt.Fprintf(stderr, "from %s to Redis at %s, keys %s:*\n", s.source, conn.Endpoint(), o.Namespace)
	return store, o, func() error { return errors.Join(store.Close(), conn.Close()) }, nil
}
