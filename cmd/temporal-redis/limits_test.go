package main

import (
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
)

func TestLimits_explains_wrong_usage(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"limits sett a 5":                       `unknown command "sett"`,
		"limits set a":                          "give the new concurrency",
		"limits set a 0":                        "use limits pause",
		"limits set a five":                     `"five"; use a number from 1 to 10000`,
		"limits set a 10001":                    "from 1 to 10000",
		"limits set a --tokens-per-minute 0":    "use at least 1",
		"limits set a 5 --for 0":                "use at least 1s",
		"limits set a --tokens-per-minute 1,5M": "such as 400000",
		"limits pause a --for 30":               "such as 90s",
		"limits pause a --for -1m":              "use at least 1s",
		"limits pause a --kind lock":            "use queue or limit",
		"limits pause":                          "accepts 1 arg",
		"limits reset a --tokens-per-minute5":   "unknown flag",
		"locks release":                         "accepts 1 arg",
	} {
		if code, _, errs := runCLI(t, nil, strings.Fields(args)...); code != exitUsage || !strings.Contains(errs, want) {
			t.Errorf("%s: got exit code %d, errors %q; want %q", args, code, errs, want)
		}
	}
}

func TestLimits_needs_the_main_Redis_besides_lock_masters(t *testing.T) {
	t.Parallel()
	env := map[string]string{"REDIS_LOCK_URLS": "redis://" + miniredis.RunT(t).Addr()}
	if code, _, errs := runCLI(t, env, "limits", "pause", "a"); code != exitFailed || !strings.Contains(errs, "set REDIS_URL") {
		t.Errorf("got exit code %d, errors %q; want to be asked for REDIS_URL", code, errs)
	}
}

func TestLimits_help_fits_the_terminal(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"limits", "limits set", "limits pause", "limits resume", "limits reset", "locks release"} {
		_, out, _ := runCLI(t, nil, strings.Fields(command+" --help")...)
		clitest.WantFit(t, out, "temporal-redis "+command)
	}
}
