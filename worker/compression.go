package worker

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// minGzipBytes is the size from which a request keeps the SDK's gzip. On networks of 1 Gbit/s or faster, gzip takes more
// time than it saves. But a very large request may get through a proxy only with it: by default, nginx allows 1 MiB.
const minGzipBytes = 900 << 10

// skipGzip returns an interceptor that turns the SDK's gzip off for requests under minGzipBytes, and for all requests once
// a server or proxy has accepted one only without gzip.
func skipGzip() grpc.UnaryClientInterceptor {
	var isUnsupported atomic.Bool
	return func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		send := func(options []grpc.CallOption) error { return invoke(ctx, method, request, reply, conn, options...) }
		// Remove only the first such option, which is the SDK's. The program may have chosen a compressor in its DialOptions.
		ofSDK := slices.Index(options, grpc.UseCompressor("gzip"))
		if ofSDK < 0 {
			return send(options)
		}
		withoutGzip := slices.Concat(options[:ofSDK], options[ofSDK+1:])
		if message, _ := request.(proto.Message); isUnsupported.Load() || proto.Size(message) < minGzipBytes {
			return send(withoutGzip)
		}
		if err := send(options); !mayRejectGzip(err) {
			return err
		}
		err := send(withoutGzip)
		isUnsupported.Store(err == nil)
		return err
	}
}

// mayRejectGzip reports whether err is how gRPC or HTTP rejects an encoding. The request was not executed then. The SDK
// recognizes only some texts of the gRPC error.
func mayRejectGzip(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unimplemented ||
		(s.Code() == codes.Unknown && strings.Contains(s.Message(), http.StatusText(http.StatusUnsupportedMediaType)))
}
