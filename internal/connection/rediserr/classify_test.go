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
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
)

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
	{"ERR Unknown command called from script script: on @user_script:62.", rediserr.Denied, rediserr.ReasonDenied},
	{"ERR Unknown Redis command called from script script: b464db70, on @user_script:1.", rediserr.Denied, rediserr.ReasonDenied},
}

func TestClassify_knows_the_error_replies(t *testing.T) {
	t.Parallel()
	replyError := replier(t)
	for _, reply := range replies {
		err := replyError(reply.text)
		for _, shape := range []error{err, fmt.Errorf("wrapped: %w", err), errors.Join(err)} {
			class, reason := rediserr.Classify(t.Context(), shape), rediserr.ReasonOf(shape)
			if class != reply.class || reason != reply.reason {
				t.Errorf("%s: got %v, %s; want %v, %s", reply.text, class, reason, reply.class, reply.reason)
			}
		}
		if !slices.Contains(rediserr.Reasons(), reply.reason) {
			t.Errorf("Reasons does not list %s", reply.reason)
		}
	}
}

// listen starts a server that answers each connection with a text and closes it. Its address is
// that of a port without a server once the test has closed it.
func listen(t *testing.T, answer string) net.Listener {
	t.Helper()
	return loopback.Serve(t, func(conn net.Conn) { _, _ = io.WriteString(conn, answer) })
}

// poolTimeout returns the error of a command that finds no free connection.
func poolTimeout(t *testing.T) (timeout error) {
	t.Helper()
	client := newClientWithPool(t, miniredis.RunT(t).Addr(), 1)
	withTheOnlyConnection := func(*redis.Tx) error {
		timeout = client.Get(t.Context(), "k").Err()
		return nil
	}
	if err := client.Watch(t.Context(), withTheOnlyConnection, "k"); err != nil {
		t.Fatal(err)
	}
	return timeout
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
	ping := func(addr string) error { return newClient(t, addr).Ping(t.Context()).Err() }
	return map[string]error{
		"refused":         ping(refusing.Addr().String()),
		"hung up":         ping(listen(t, "").Addr().String()),
		"silent":          newClient(t, silent.Addr().String()).WithTimeout(200 * time.Millisecond).Ping(t.Context()).Err(),
		"not Redis":       ping(listen(t, "HTTP/1.1 400 Bad Request\r\n\r\n").Addr().String()),
		"pool exhausted":  poolTimeout(t),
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
		class, reason := rediserr.Classify(t.Context(), err), rediserr.ReasonOf(err)
		if class != rediserr.Unavailable || !reason.AboutConnection() || reason == rediserr.ReasonOther {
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
	client := newClient(t, miniredis.RunT(t).Addr())
	closed := newClient(t, miniredis.RunT(t).Addr())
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
		class, reason := rediserr.Classify(test.ctx, test.err), rediserr.ReasonOf(test.err)
		if class != test.class || reason != test.reason {
			t.Errorf("%s: got %v, %s for %v; want %v, %s", name, class, reason, test.err, test.class, test.reason)
		}
	}
}
