package worker

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// minGzipBytes is the size from which a request keeps the SDK's gzip. On networks of 1 Gbit/s or faster, gzip takes more
// time than it saves. But a very large request may get through a proxy only with it: by default, nginx allows 1 MiB.
const minGzipBytes = 900 << 10

// skipGzip is a grpc.UnaryClientInterceptor that turns the SDK's gzip off for requests under minGzipBytes.
func skipGzip(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	// Remove only the first such option, which is the SDK's. The program may have chosen a compressor in its DialOptions.
	ofSDK := slices.Index(options, grpc.UseCompressor("gzip"))
	if message, _ := request.(proto.Message); ofSDK >= 0 && proto.Size(message) < minGzipBytes {
		options = slices.Concat(options[:ofSDK], options[ofSDK+1:])
	}
	return invoke(ctx, method, request, reply, conn, options...)
}
