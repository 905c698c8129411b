// Command demo shows a Redis outage in the middle of an order: the first program of docs/getting-started.md, run by two
// workers on a real Temporal server and a real Redis.
//
// Three charges of one order need the same lock. During the second one, Redis is killed for a few seconds. The demo
// shows the tasks in the terminal and on a page, and at the end it checks the plugin's promises: the exit code is 1
// if a check fails.
//
//	make demo                                           # with servers of its own
//	make demo ARGS="--redis URL --temporal HOST:PORT"   # with yours, and without an outage of Redis
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/compozy/temporal-redis/examples/internal/runner"
)

func main() {
	runner.Main(func(ctx context.Context) int { return run(ctx, os.Args[1:], os.Stdout, os.Stderr) })
}

// settings are the flags.
type settings struct {
	redis, temporal string // the user's servers; if one is empty, the demo starts its own
	chaos           bool
}

const usage = `usage: demo [flags]

  --redis URL           a Redis to use, like redis://localhost:6379; it is not killed (default: start one)
  --temporal HOST:PORT  a Temporal server to use (default: start one)
  --chaos=false         do not kill the demo's own Redis
`

func parse(args []string) (s settings, err error) {
	f := flag.NewFlagSet("demo", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.StringVar(&s.redis, "redis", "", "")
	f.StringVar(&s.temporal, "temporal", "", "")
	f.BoolVar(&s.chaos, "chaos", true, "")
	if err := f.Parse(args); err != nil {
		return s, err
	}
	if strings.HasPrefix(s.redis, "embedded:") { // that Redis is inside one process, and the demo has several
		s.redis = ""
	}
	given := make(map[string]bool)
	f.Visit(func(one *flag.Flag) { given[one.Name] = true })
	switch {
	case f.NArg() > 0:
		return s, errors.New("the demo runs only the program of docs/getting-started.md; start your own from there")
	case given["chaos"] && s.chaos && s.redis != "":
		return s, errors.New("--chaos kills only a Redis that the demo itself starts; leave out --redis, or --chaos")
	}
	return s, nil
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	s, err := parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		_, _ = fmt.Fprint(stdout, usage)
		return 0
	case err != nil:
		_, _ = fmt.Fprintf(stderr, "demo: %v (see --help)\n", err)
		return runner.ExitUsage
	}
	return runner.Report(ctx, stderr, "demo", show(ctx, s, stdout))
}

const nextSteps = `
Next:
  examples/order/main.go    the program that you have just seen
  docs/getting-started.md   run it yourself, and use it in your worker
`

// show runs the order, shows it and checks it.
func show(ctx context.Context, s settings, out io.Writer) error {
	var d demo
	defer d.Stop()
	if err := d.start(ctx, s); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(out, "Two workers charge three cards of one order, one at a time.\n%s\nIn a browser: %s\n\n", d.plan(), d.page)
	seen, err := d.follow(ctx, out)
	if err != nil {
		return err
	}
	if err := d.check(ctx, seen, out); err != nil {
		return err
	}
	_, _ = fmt.Fprint(out, nextSteps)
	runner.KeepOpen(ctx, out, d.page)
	return nil
}
