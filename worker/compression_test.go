package worker_test

import (
	"net"
	"strings"
	"testing"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// encodingServer starts a gRPC server that passes the encoding of each request to a channel.
func encodingServer(t *testing.T) (addr string, _ <-chan string) {
	encodings := make(chan string, 1)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		encodings <- grpc.ServerTransportStreamFromContext(stream.Context()).(interface{ RecvCompress() string }).RecvCompress()
		return stream.SendMsg(new(workflowservice.SignalWorkflowExecutionResponse))
	}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testinfra.Must(t, err)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return listener.Addr().String(), encodings
}

func TestConfigureClient_compresses_only_very_large_requests_unless_the_program_decides(t *testing.T) {
	t.Parallel()
	addr, encodings := encodingServer(t)
	ownCompressor := []grpc.DialOption{grpc.WithDefaultCallOptions(grpc.UseCompressor("gzip"))}
	for name, test := range map[string]struct {
		given client.ConnectionOptions
		bytes int
		want  string
	}{
		"a large request":       {bytes: 899 << 10},
		"a very large request":  {bytes: 900 << 10, want: "gzip"},
		"gzip is on":            {given: client.ConnectionOptions{GrpcCompression: &client.GrpcCompressionGzip{}}, want: "gzip"},
		"gzip is off":           {given: client.ConnectionOptions{GrpcCompression: &client.GrpcCompressionNone{}}, bytes: 900 << 10},
		"gzip is a dial option": {given: client.ConnectionOptions{DialOptions: ownCompressor}, want: "gzip"},
	} {
		o := client.Options{HostPort: addr, ConnectionOptions: test.given}
		mustConfigureClient(t, newPlugin(t, testOptions()), &o)
		temporal, err := client.NewLazyClient(o)
		testinfra.Must(t, err)
		t.Cleanup(temporal.Close)
		request := &workflowservice.SignalWorkflowExecutionRequest{SignalName: strings.Repeat("x", test.bytes)}
		_, err = temporal.WorkflowService().SignalWorkflowExecution(t.Context(), request)
		testinfra.Must(t, err)
		if got := <-encodings; got != test.want {
			t.Errorf("%s: got the encoding %q; want %q", name, got, test.want)
		}
	}
}
