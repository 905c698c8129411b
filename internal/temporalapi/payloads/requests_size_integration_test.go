//go:build integration

package payloads

import (
	"log/slog"
	"testing"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
)

func TestExceededLimit_understands_the_errors_of_a_real_server(t *testing.T) {
	t.Parallel()
	addr, stop, err := devserver.Shared(t.Context())
	testinfra.Must(t, err)
	t.Cleanup(stop)
	for name, test := range map[string]struct {
		connection client.ConnectionOptions
		want       int
	}{
		"with gzip":          {want: maxTaskBytes},
		"without gzip":       {connection: client.ConnectionOptions{GrpcCompression: &client.GrpcCompressionNone{}}, want: maxTaskBytes},
		"the client's limit": {connection: client.ConnectionOptions{GrpcCompression: &client.GrpcCompressionNone{}, MaxPayloadSize: 50_000}, want: 50_000},
	} {
		quiet := log.NewStructuredLogger(slog.New(slog.DiscardHandler))
		temporal, err := client.NewLazyClient(client.Options{HostPort: addr, ConnectionOptions: test.connection, Logger: quiet})
		testinfra.Must(t, err)
		t.Cleanup(temporal.Close)
		_, err = temporal.WorkflowService().RespondWorkflowTaskCompleted(t.Context(), completion(maxTaskBytes))
		if got, isTooLarge := exceededLimit(err); !isTooLarge || got != test.want {
			t.Errorf("%s: got the limit %d from %q; want %d", name, got, err, test.want)
		}
	}
}
