package main

import (
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/worker"
)

func TestMain(m *testing.M) {
	cli.PrefixCheckTimeout = time.Minute // a busy machine must not drop the advice
	leak.Main(m)
}

func TestRun_explains_wrong_usage(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		args []string
		code int
		out  string
		err  string
	}{
		"no command":           {code: exitUsage, err: "Usage:"},
		"help":                 {args: []string{"--help"}, out: "Usage:"},
		"help of a command":    {args: []string{"locks", "--help"}, out: "--json"},
		"an unknown command":   {args: []string{"lock"}, code: exitUsage, err: `unknown command "lock" for "temporal-redis" Did you mean this? locks`},
		"an unknown flag":      {args: []string{"locks", "--yaml"}, code: exitUsage, err: "-yaml"},
		"an argument":          {args: []string{"locks", "order-17"}, code: exitUsage, err: "accepts 0 arg(s), received 1"},
		"no workflow":          {args: []string{"watch"}, code: exitUsage, err: "watch takes the ids of workflows, or --all"},
		"two with --after":     {args: []string{"watch", "a", "--after", "3", "b"}, code: exitUsage, err: "got 2"},
		"an unknown status":    {args: []string{"watch", "a", "--status", "DONE"}, code: exitUsage, err: "use PENDING, RUNNING"},
		"a workflow and --all": {args: []string{"watch", "a", "--all"}, code: exitUsage, err: "neither"},
		"a negative --after":   {args: []string{"watch", "a", "--after", "-1"}, code: exitUsage, err: "--after is -1"},
		"a queue, no server":   {args: []string{"doctor", "--task-queue", "q"}, code: exitUsage, err: "need --temporal"},
		"the version":          {args: []string{"version"}, out: "temporal-redis " + worker.Version + " "},
		"no config":            {args: []string{"config"}, code: exitUsage, err: "one config id"},
		"an id and --workflow": {args: []string{"config", "a", "--workflow", "b"}, code: exitUsage, err: "one config id"},
		"completion":           {args: []string{"completion", "bash"}, out: "complete -o default"},
		"no Redis": {
			args: []string{"locks"}, code: exitFailed,
			err: "no Redis given; set REDIS_URL (for locks REDIS_LOCK_URLS), or use --redis",
		},
		"help with a command":   {args: []string{"help", "watch"}, out: "temporal-redis watch ID"},
		"the version as a flag": {args: []string{"--version"}, out: "temporal-redis "},
		"a flag first":          {args: []string{"--json", "locks"}, code: exitUsage, err: "unknown flag: --json"},
		"a misspelt flag": {
			args: []string{"watch", "order", "--temporla=C4n4ry"}, code: exitUsage,
			err: "temporal-redis watch: unknown flag: --temporla (",
		},
		"a flag without value": {
			args: []string{"watch", "order", "--after"}, code: exitUsage,
			err: "temporal-redis watch: flag needs an argument: --after (",
		},
		"an embedded Redis":      {args: []string{"watch", "order", "--redis", "embedded://"}, code: exitFailed, err: "no other process can see"},
		"embedded locks":         {args: []string{"locks", "--redis", "embedded://tests"}, code: exitFailed, err: "no other process can see"},
		"a flag with one letter": {args: []string{"locks", "-r=redis://:C4n4ry@host"}, code: exitUsage, err: "unknown shorthand flag: 'r' ("},
		"help of no command":     {args: []string{"help", "lock"}, code: exitUsage, err: "unknown command"},
		"no migrator":            {args: []string{"migrate", "directory"}, code: exitUsage, err: "make migrate"},
		"a flag with one dash":   {args: []string{"locks", "-timeout", "1s"}, code: exitUsage, err: "unknown shorthand flag: 't' (see"},
		"a Redis that is down":   {args: []string{"locks", "--redis", "redis://:C4n4ry@127.0.0.1:1"}, code: exitFailed, err: "unavailable"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, out, err := runCLI(t, nil, test.args...)
			if code != test.code || !strings.Contains(out, test.out) || !strings.Contains(err, test.err) {
				t.Errorf("got exit code %d, output %q, errors %q; want %d, %q, %q", code, out, err, test.code, test.out, test.err)
			}
			if test.code == exitUsage && len(test.args) > 0 && strings.Count(out+err, "\n") != 1 {
				t.Errorf("got %q; want one line", out+err)
			}
			if strings.Contains(out+err, "C4n4ry") {
				t.Errorf("a password is in %q", out+err)
			}
		})
	}
}

func TestRun_takes_ids_that_begin_with_a_dash(t *testing.T) {
	t.Parallel()
	env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}
	if _, _, err := runCLI(t, env, "config", "--timeout", "5s", "--", "-order"); !strings.Contains(err, `no config "-order"`) {
		t.Errorf("got errors %q; want one about the config -order", err)
	}
	if _, out, err := runCLI(t, env, "config", "--workflow", "-order-17"); !strings.Contains(out, `workflow "-order-17" has no configs`) {
		t.Errorf("got output %q, errors %q; want a note about the workflow -order-17", out, err)
	}
}
