package rediserr_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

func TestPredicates_recognize_their_replies(t *testing.T) {
	t.Parallel()
	replyError := replier(t)
	for _, reply := range replies {
		text := reply.text
		err := replyError(text)
		for name, is := range map[string]struct{ got, want bool }{
			"IsReply":          {rediserr.IsReply(err), true},
			"MayHaveRun":       {rediserr.MayHaveRun(err), false},
			"IsWrongType":      {rediserr.IsWrongType(err), strings.HasPrefix(text, "WRONGTYPE")},
			"IsUnknownCommand": {rediserr.IsUnknownCommand(err), strings.HasPrefix(strings.ToLower(text), "err unknown ")},
			"IsKeyDenied":      {rediserr.IsKeyDenied(err), strings.HasPrefix(text, "NOPERM") && strings.Contains(text, " key")},
		} {
			if is.got != is.want {
				t.Errorf("%s: got %s %v; want %v", text, name, is.got, is.want)
			}
		}
	}
}

func TestPipelineError_returns_the_command_error_behind_a_general_one(t *testing.T) {
	t.Parallel()
	cmds := func(errs ...error) []redis.Cmder {
		all := make([]redis.Cmder, len(errs))
		for i, err := range errs {
			all[i] = redis.NewStatusCmd(t.Context())
			all[i].SetErr(err)
		}
		return all
	}
	replyError := replier(t)
	aborted := replyError("EXECABORT Transaction discarded because of previous errors.")
	denied := replyError("NOPERM no permissions")
	for name, test := range map[string]struct {
		err  error
		cmds []redis.Cmder
		want error
	}{
		"no error":                      {nil, cmds(nil, nil), nil},
		"missing keys":                  {redis.Nil, cmds(nil, redis.Nil, redis.Nil), nil},
		"an error behind a missing key": {redis.Nil, cmds(redis.Nil, denied), denied},
		"an error behind EXECABORT":     {aborted, cmds(nil, denied, aborted), denied},
		"EXECABORT alone":               {aborted, cmds(aborted, aborted), aborted},
		"a connection error":            {io.EOF, cmds(denied), io.EOF},
	} {
		if got := rediserr.PipelineError(test.err, test.cmds); !errors.Is(got, test.want) || (got == nil) != (test.want == nil) {
			t.Errorf("%s: got %v; want %v", name, got, test.want)
		}
	}
}

func TestMayHaveRun_is_false_only_if_Redis_got_no_request(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]bool{
		nil:                                   false,
		&net.OpError{Op: "dial", Err: io.EOF}: false,
		redis.ErrPoolTimeout:                  false,
		redis.ErrClosed:                       false,
		&net.OpError{Op: "read", Err: io.EOF}: true,
		io.EOF:                                true,
		context.DeadlineExceeded:              true,
		errors.New("redis: something new"):    true,
	} {
		if got := rediserr.MayHaveRun(err); got != want {
			t.Errorf("%v: got %v; want %v", err, got, want)
		}
	}
}
