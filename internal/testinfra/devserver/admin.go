//go:build unix

package devserver

import (
	"context"

	"google.golang.org/grpc/metadata"
)

// AdminAuthorization is the header value by which the server of tools/embedded recognizes an administrator.
const AdminAuthorization = "Bearer admin"

// AsAdmin returns a context for a request that only an administrator may send. On the server of tools/embedded, all other
// requests have the role write. The development server allows everything.
func AsAdmin(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", AdminAuthorization)
}
