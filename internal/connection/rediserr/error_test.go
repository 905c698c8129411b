package rediserr_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

func TestWrap_keeps_the_cause_and_names_the_operation(t *testing.T) {
	t.Parallel()
	replyError := replier(t)
	for reply, want := range map[string]error{
		"OOM command not allowed when used memory > 'maxmemory'.": rediserr.ErrUnavailable,
		"NOPERM no permissions":                                   rediserr.ErrDenied,
		"ERR unknown command 'eval'":                              rediserr.ErrDenied,
	} {
		cause := replyError(reply)
		err := rediserr.Wrap(t.Context(), "redisstate: get", "config", cause)
		if !errors.Is(err, want) || !errors.Is(err, cause) {
			t.Errorf("%s: got %#v; want %v with its cause", reply, err, want)
		}
		typed, ok := errors.AsType[*rediserr.Error](err)
		if !ok || typed.Op != "redisstate: get" || typed.Family != "config" {
			t.Errorf("%s: got %#v; want an Error with the operation and the family", reply, err)
		}
		for _, other := range []error{rediserr.ErrUnavailable, rediserr.ErrDenied, rediserr.ErrClosed} {
			if !errors.Is(want, other) && errors.Is(err, other) {
				t.Errorf("%s: got %v, too; want only %v", reply, other, want)
			}
		}
		if text := err.Error(); !strings.Contains(text, "redisstate: get (config)") || strings.Contains(text, "\n") {
			t.Errorf("%s: got %q; want one line that names the operation", reply, text)
		}
		if again := rediserr.Wrap(t.Context(), "locking: acquire", "lock", err); again.Error() != err.Error() {
			t.Errorf("%s: wrapped twice: got %v; want %v", reply, again, err)
		}
	}
}

func TestWrap_keeps_the_meaning_of_errors_that_are_no_replies(t *testing.T) {
	t.Parallel()
	if err := rediserr.Wrap(t.Context(), "x", "y", nil); err != nil {
		t.Errorf("nil: got %v; want nil", err)
	}
	if err := rediserr.Wrap(t.Context(), "x", "y", redis.Nil); !errors.Is(err, redis.Nil) {
		t.Errorf("redis.Nil: got %v; want redis.Nil", err)
	}
	if err := rediserr.Wrap(t.Context(), "x", "y", redis.ErrClosed); !errors.Is(err, rediserr.ErrClosed) {
		t.Errorf("closed client: got %v; want ErrClosed", err)
	}
}

func TestText_leaves_out_arguments_and_replies(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"ERR unknown command 'SET', with args beginning with: 'k' 'C4n4ry' 'px'": "ERR unknown command 'SET'",
		`redis: can't parse int reply: "C4n4ry"`:                                 "redis: can't parse",
		`read: redis: invalid reply: "C4n4ry"`:                                   "read: redis: invalid reply",
		"redis: can't marshal C4n4ry (implement encoding.BinaryMarshaler)":       "redis: can't marshal",
		"one\ntwo":                  "one; two",
		"dial tcp 1.2.3.4: refused": "dial tcp 1.2.3.4: refused",
	} {
		if got := rediserr.Text(errors.New(in)); got != want {
			t.Errorf("%s: got %s; want %s", in, got, want)
		}
		if err := rediserr.Wrap(t.Context(), "op", "family", errors.New(in)); strings.Contains(err.Error(), "C4n4ry") {
			t.Errorf("got %v; want it without the argument", err)
		}
	}
}
