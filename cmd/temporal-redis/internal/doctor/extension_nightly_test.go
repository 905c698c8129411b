//go:build integration && nightly

package doctor

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
)

func TestDoctor_checks_that_a_running_attempt_gets_more_time(t *testing.T) {
	t.Parallel()
	address, stop, err := devserver.Shared(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	for name, test := range map[string]struct {
		intercepted bool  // the request does not reach the server
		response    error // what the client gets instead
		how         status
		text        string
	}{
		"the real server":                {false, nil, statusOK, "outlived its timeout"},
		"a server that ignores requests": {true, nil, statusFail, "LockWait and Pause.HoldFor"},
		"a server that denies them":      {true, grpcstatus.Error(codes.PermissionDenied, "no role"), statusWarn, "(no role)"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			intercept := func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, next grpc.UnaryInvoker, o ...grpc.CallOption) error {
				if test.intercepted && strings.HasSuffix(method, "/UpdateActivityOptions") {
					return test.response
				}
				return next(ctx, method, in, out, conn, o...)
			}
			c, err := client.Dial(client.Options{
				HostPort: address, Logger: sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler)),
				ConnectionOptions: client.ConnectionOptions{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(intercept)}},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			d := doctorCommand{Connection: cli.Connection{Timeout: time.Minute}}
			checkExtension(t.Context(), &d, c)
			if got := d.findings[0]; got.Status != test.how || !strings.Contains(got.Text, test.text) {
				t.Errorf("got %+v; want %s with %q", got, test.how, test.text)
			}
		})
	}
}
