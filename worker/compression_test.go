package worker_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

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

// signaler returns a function that sends a request of about the given size through a client with the plugin.
func signaler(t *testing.T, o client.Options) func(bytes int) error {
	mustConfigureClient(t, newPlugin(t, testOptions()), &o)
	temporal, err := client.NewLazyClient(o)
	testinfra.Must(t, err)
	t.Cleanup(temporal.Close)
	return func(bytes int) error {
		request := &workflowservice.SignalWorkflowExecutionRequest{SignalName: strings.Repeat("x", bytes)}
		_, err := temporal.WorkflowService().SignalWorkflowExecution(t.Context(), request)
		return err
	}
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
		signal := signaler(t, client.Options{HostPort: addr, ConnectionOptions: test.given})
		testinfra.Must(t, signal(test.bytes))
		if got := <-encodings; got != test.want {
			t.Errorf("%s: got the encoding %q; want %q", name, got, test.want)
		}
	}
}

func TestConfigureClient_stops_compressing_for_a_proxy_that_rejects_only_gzip(t *testing.T) {
	t.Parallel()
	respond := func(code codes.Code) func(http.ResponseWriter) {
		return func(w http.ResponseWriter) {
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set("Trailer", "Grpc-Status, Grpc-Message")
			_, _ = w.Write(make([]byte, 5)) // an empty message
			w.Header().Set("Grpc-Status", strconv.Itoa(int(code)))
			w.Header().Set("Grpc-Message", http.StatusText(http.StatusUnsupportedMediaType))
		}
	}
	fail := func(code int) func(http.ResponseWriter) { return func(w http.ResponseWriter) { w.WriteHeader(code) } }
	for name, test := range map[string]struct {
		toGzip   func(http.ResponseWriter)
		toPlain  codes.Code
		want     []string // the encodings that two calls use
		succeeds bool
	}{
		"gRPC rejects gzip":  {toGzip: respond(codes.Unimplemented), want: []string{"gzip", "", ""}, succeeds: true},
		"HTTP rejects gzip":  {toGzip: fail(http.StatusUnsupportedMediaType), want: []string{"gzip", "", ""}, succeeds: true},
		"an unknown method":  {toGzip: respond(codes.Unimplemented), toPlain: codes.Unimplemented, want: []string{"gzip", "", "gzip", ""}},
		"another gRPC error": {toGzip: respond(codes.InvalidArgument), want: []string{"gzip", "gzip"}},
		"another HTTP error": {toGzip: fail(http.StatusInternalServerError), want: []string{"gzip", "gzip"}},
	} {
		encodings := make(chan string, 4)
		proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			encoding := r.Header.Get("Grpc-Encoding")
			if encodings <- encoding; encoding == "gzip" {
				test.toGzip(w)
			} else {
				respond(test.toPlain)(w)
			}
		}))
		proxy.Config.Protocols = new(http.Protocols)
		proxy.Config.Protocols.SetUnencryptedHTTP2(true)
		proxy.Start()
		t.Cleanup(proxy.Close)

		signal := signaler(t, client.Options{HostPort: proxy.Listener.Addr().String()})
		err := errors.Join(signal(900<<10), signal(900<<10))
		var got []string
		for len(encodings) > 0 {
			got = append(got, <-encodings)
		}
		if !slices.Equal(got, test.want) || (err == nil) != test.succeeds {
			t.Errorf("%s: got the encodings %q and the error %v; want %q", name, got, err, test.want)
		}
	}
}
