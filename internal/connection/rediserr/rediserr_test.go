package rediserr_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// replies are error replies of servers, with what they mean.
var replies = []struct {
	text   string
	class  rediserr.Class
	reason rediserr.Reason
}{
	// Codes, from Redis 7.0.
	{"LOADING Redis is loading the dataset in memory", rediserr.Unavailable, rediserr.ReasonLoading},
	{"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.", rediserr.Unavailable, rediserr.ReasonMasterDown},
	{"READONLY You can't write against a read only replica.", rediserr.Unavailable, rediserr.ReasonReadOnly},
	{"CLUSTERDOWN Hash slot not served", rediserr.Unavailable, rediserr.ReasonClusterDown},
	{"TRYAGAIN Multiple keys request during rehashing of slot", rediserr.Unavailable, rediserr.ReasonFailover},
	{"NOREPLICAS Not enough good replicas to write.", rediserr.Unavailable, rediserr.ReasonNoReplicas},
	{"OOM command not allowed when used memory > 'maxmemory'.", rediserr.Unavailable, rediserr.ReasonOOM},
	{"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.", rediserr.Unavailable, rediserr.ReasonBusy},
	{"MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk.", rediserr.Unavailable, rediserr.ReasonMisconf},
	{"UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)", rediserr.Unavailable, rediserr.ReasonFailover},
	{"EXECABORT Transaction discarded because of previous errors.", rediserr.Unavailable, rediserr.ReasonRefused},
	{"NOAUTH Authentication required.", rediserr.Denied, rediserr.ReasonDenied},
	{"WRONGPASS invalid username-password pair or user is disabled.", rediserr.Denied, rediserr.ReasonDenied},
	{"NOPERM this user has no permissions to run the 'set' command", rediserr.Denied, rediserr.ReasonDenied},
	{"NOPERM this user has no permissions to access one of the keys used as arguments", rediserr.Denied, rediserr.ReasonDenied},
	{"DENIED Redis is running in protected mode because protected mode is enabled", rediserr.Denied, rediserr.ReasonDenied},
	{"WRONGTYPE Operation against a key holding the wrong kind of value", rediserr.Permanent, rediserr.ReasonRefused},
	{"CROSSSLOT Keys in request don't hash to the same slot", rediserr.Permanent, rediserr.ReasonRefused},
	{"NOSCRIPT No matching script. Please use EVAL.", rediserr.Permanent, rediserr.ReasonRefused},
	{"BUSYGROUP Consumer Group name already exists", rediserr.Permanent, rediserr.ReasonRefused},
	// Replies without a code.
	{"ERR max number of clients reached", rediserr.Unavailable, rediserr.ReasonClients},
	{"ERR max number of clients + cluster connections reached", rediserr.Unavailable, rediserr.ReasonClients},
	{"ERR AUTH <password> called without any password configured for the default user.", rediserr.Denied, rediserr.ReasonDenied},
	{"ERR unknown command 'FOO', with args beginning with: 'a' 'b' ", rediserr.Denied, rediserr.ReasonDenied},
	{"ERR unknown subcommand 'foo'. Try CLIENT HELP.", rediserr.Denied, rediserr.ReasonDenied},
	{"ERR syntax error", rediserr.Permanent, rediserr.ReasonRefused},
	{"ERR value is not an integer or out of range", rediserr.Permanent, rediserr.ReasonRefused},
	// Errors inside scripts, from Redis 7.
	{"OOM command not allowed when used memory > 'maxmemory'. script: 2597e057, on @user_script:1.", rediserr.Unavailable, rediserr.ReasonOOM},
	{"ERR Script killed by user with SCRIPT KILL... script: 694a5fe1, on @user_script:1.", rediserr.Unavailable, rediserr.ReasonBusy},
	{
		"ERR The user executing the script can't run this command or subcommand script: 80a1b5f2, on @user_script:5.", rediserr.Denied,
		rediserr.ReasonDenied,
	},
	{
		"ERR The user executing the script can't access at least one of the keys mentioned in the command arguments script: aa96, on @u:1.",
		rediserr.Denied, rediserr.ReasonDenied,
	},
	{"ERR Unknown Redis command called from script script: b464db70, on @user_script:1.", rediserr.Denied, rediserr.ReasonDenied},
}

func newClient(t *testing.T, addr string) *redis.Client {
	t.Helper()
	return newPool(t, addr, 10)
}

func newPool(t *testing.T, addr string, size int) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{
		Addr: addr, MaxRetries: -1, DialerRetries: 1, ContextTimeoutEnabled: true,
		DialTimeout: time.Second, ReadTimeout: 200 * time.Millisecond, PoolSize: size, PoolTimeout: 50 * time.Millisecond,
	})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func newServer(t *testing.T) *miniredis.Miniredis {
	t.Helper()
	server := miniredis.NewMiniRedis()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	return server
}

func TestErrorReplies(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	client := newClient(t, server.Addr())
	if err := client.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	for _, reply := range replies {
		server.SetError(reply.text)
		err := client.Get(t.Context(), "k").Err()
		if err == nil || !strings.Contains(err.Error(), strings.Fields(reply.text)[0]) {
			t.Fatalf("%s: got %v from the client; want that reply", reply.text, err)
		}
		for _, e := range []error{err, fmt.Errorf("wrapped: %w", err), errors.Join(err)} {
			if class, reason := rediserr.Classify(t.Context(), e), rediserr.ReasonOf(e); class != reply.class || reason != reply.reason {
				t.Errorf("%s: got %v, %s; want %v, %s", reply.text, class, reason, reply.class, reply.reason)
			}
		}
		if !slices.Contains(rediserr.Reasons(), reply.reason) {
			t.Errorf("Reasons does not list %s", reply.reason)
		}
		if !rediserr.IsReply(err) || rediserr.MayHaveRun(err) {
			t.Errorf("%s: not recognized as a reply", reply.text)
		}
		if got := rediserr.IsWrongType(err); got != strings.HasPrefix(reply.text, "WRONGTYPE") {
			t.Errorf("%s: got IsWrongType %v", reply.text, got)
		}
		if got := rediserr.IsUnknownCommand(err); got != strings.HasPrefix(strings.ToLower(reply.text), "err unknown ") {
			t.Errorf("%s: got IsUnknownCommand %v", reply.text, got)
		}
		if got := rediserr.IsKeyDenied(err); got != (strings.HasPrefix(reply.text, "NOPERM") && strings.Contains(reply.text, " key")) {
			t.Errorf("%s: got IsKeyDenied %v", reply.text, got)
		}
	}
}

// listen starts a server that answers each connection with a text and closes it. Its address is
// that of a port without a server once the test has closed it.
func listen(t *testing.T, answer string) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, answer)
			_ = conn.Close()
		}
	}()
	return listener
}

// connectionErrors provokes errors that a connection can cause.
func connectionErrors(t *testing.T) map[string]error {
	t.Helper()
	refusing := listen(t, "")
	_ = refusing.Close()
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, nobody answers
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = silent.Close() })
	busy := newPool(t, newServer(t).Addr(), 1)
	if err := busy.Watch(t.Context(), func(*redis.Tx) error { // occupies the only connection
		err = busy.Get(t.Context(), "k").Err()
		return nil
	}, "k"); err != nil {
		t.Fatal(err)
	}
	ping := func(addr string) error { return newClient(t, addr).Ping(t.Context()).Err() }
	return map[string]error{
		"refused":         ping(refusing.Addr().String()),
		"hung up":         ping(listen(t, "").Addr().String()),
		"silent":          ping(silent.Addr().String()),
		"not Redis":       ping(listen(t, "HTTP/1.1 400 Bad Request\r\n\r\n").Addr().String()),
		"pool exhausted":  err,
		"no such host":    &net.OpError{Op: "dial", Err: &net.DNSError{IsNotFound: true}},
		"no such socket":  ping("/nonexistent/redis.sock"),
		"end of file":     io.EOF,
		"unexpected end":  io.ErrUnexpectedEOF,
		"closed pipe":     io.ErrClosedPipe,
		"closed socket":   net.ErrClosed,
		"no sentinel":     errors.New("redis: all sentinels specified in configuration are unreachable: x"),
		"no cluster node": errors.New("redis: cluster has no nodes"),
		"inner deadline":  context.DeadlineExceeded,
	}
}

func TestClassify_treats_connection_errors_as_outages(t *testing.T) {
	t.Parallel()
	for name, err := range connectionErrors(t) {
		if err == nil {
			t.Errorf("%s: got no error", name)
			continue
		}
		if class, reason := rediserr.Classify(t.Context(), err), rediserr.ReasonOf(err); class != rediserr.Unavailable ||
			!reason.AboutConnection() || reason == rediserr.ReasonOther {
			t.Errorf("%s: got %v, %s for %v; want Unavailable with a reason about the connection", name, class, reason, err)
		}
	}
}

func TestClassify_distinguishes_the_caller_the_client_and_Redis(t *testing.T) {
	t.Parallel()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	late, cancelLate := context.WithDeadline(t.Context(), time.Now().Add(-time.Second))
	defer cancelLate()
	client := newClient(t, newServer(t).Addr())
	closed := newClient(t, newServer(t).Addr())
	_ = closed.Close()
	for name, test := range map[string]struct {
		ctx    context.Context
		err    error
		class  rediserr.Class
		reason rediserr.Reason
	}{
		"no error":                    {t.Context(), nil, rediserr.OK, rediserr.ReasonNone},
		"missing key":                 {t.Context(), client.Get(t.Context(), "k").Err(), rediserr.NotFound, rediserr.ReasonRefused},
		"canceled":                    {canceled, client.Get(canceled, "k").Err(), rediserr.Canceled, rediserr.ReasonOther},
		"past the deadline":           {late, client.Get(late, "k").Err(), rediserr.Canceled, rediserr.ReasonTimeout},
		"canceled by another context": {context.Background(), client.Get(canceled, "k").Err(), rediserr.Canceled, rediserr.ReasonOther},
		"closed client":               {t.Context(), closed.Get(t.Context(), "k").Err(), rediserr.Closed, rediserr.ReasonOther},
		"transaction conflict":        {t.Context(), redis.TxFailedErr, rediserr.Unavailable, rediserr.ReasonConflict},
		"unknown certificate": {
			t.Context(), &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}, rediserr.Denied, rediserr.ReasonTLS,
		},
		"bad argument":  {t.Context(), client.Set(t.Context(), "k", struct{}{}, 0).Err(), rediserr.Permanent, rediserr.ReasonOther},
		"unknown error": {t.Context(), errors.New("something"), rediserr.Permanent, rediserr.ReasonOther},
	} {
		if class, reason := rediserr.Classify(test.ctx, test.err), rediserr.ReasonOf(test.err); class != test.class || reason != test.reason {
			t.Errorf("%s: got %v, %s for %v; want %v, %s", name, class, reason, test.err, test.class, test.reason)
		}
	}
}

func TestWrap_keeps_the_cause_and_names_the_operation(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	client := newClient(t, server.Addr())
	for reply, sentinel := range map[string]error{
		"OOM command not allowed when used memory > 'maxmemory'.": rediserr.ErrUnavailable,
		"NOPERM no permissions":                                   rediserr.ErrDenied,
		"ERR unknown command 'eval'":                              rediserr.ErrDenied,
	} {
		server.SetError(reply)
		cause := client.Get(t.Context(), "k").Err()
		err := rediserr.Wrap(t.Context(), "redisstate: get", "config", cause)
		var typed *rediserr.Error
		if !errors.Is(err, sentinel) || !errors.Is(err, cause) || !errors.As(err, &typed) || typed.Op != "redisstate: get" || typed.Family != "config" {
			t.Errorf("%s: got %#v; want %v with its cause", reply, err, sentinel)
		}
		for _, other := range []error{rediserr.ErrUnavailable, rediserr.ErrDenied, rediserr.ErrClosed} {
			if !errors.Is(sentinel, other) && errors.Is(err, other) {
				t.Errorf("%s: got %v, too; want only %v", reply, other, sentinel)
			}
		}
		if text := err.Error(); !strings.Contains(text, "redisstate: get (config)") || strings.Contains(text, "\n") {
			t.Errorf("%s: got %q; want one line that names the operation", reply, text)
		}
		if again := rediserr.Wrap(t.Context(), "locking: acquire", "lock", err); again.Error() != err.Error() {
			t.Errorf("%s: wrapped twice: got %v; want %v", reply, again, err)
		}
	}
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
	server := newServer(t)
	client := newClient(t, server.Addr())
	replyOf := func(reply string) error {
		server.SetError(reply)
		return client.Ping(t.Context()).Err()
	}
	aborted := replyOf("EXECABORT Transaction discarded because of previous errors.")
	denied := replyOf("NOPERM no permissions")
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
