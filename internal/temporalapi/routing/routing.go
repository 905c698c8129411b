// Package routing lets a client send requests about a workflow or task queue whose name is not printable ASCII. The SDK
// copies that name into a header for proxies, and gRPC does not send a request with such a header.
package routing

import (
	"context"
	"net/url"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const header = "temporal-resource-id"

// EscapeHeader is a gRPC interceptor that escapes the header which the SDK has set.
func EscapeHeader(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	headers, _ := metadata.FromOutgoingContext(ctx)
	return invoke(WithName(ctx, strings.Join(headers.Get(header), ",")), method, request, reply, conn, options...)
}

// WithName sets the header to the escaped name, if the name needs escaping. The SDK keeps a header that is set, so
// WithName also works for a client without EscapeHeader.
func WithName(ctx context.Context, name string) context.Context {
	if !strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r > '~' }) {
		return ctx
	}
	headers, _ := metadata.FromOutgoingContext(ctx)
	headers = headers.Copy() // Copy also turns nil into an empty map
	headers.Set(header, url.PathEscape(name))
	return metadata.NewOutgoingContext(ctx, headers)
}
