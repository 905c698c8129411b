package activitytask

import (
	"context"
	"maps"

	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Temporal responds with PermissionDenied both to a worker that lacks a permission, and to one whose token has expired.
// The first is permanent, and the second is usually over in seconds. This file tells the two apart, and gives an expired
// token the code Unauthenticated, which proxies use for it too.

// confirmDenial makes a request. If the server denies it, confirmDenial checks the worker's credentials. It returns an
// Unauthenticated error if they are invalid, or if the check gets no response. Otherwise it sends the request again,
// since they may just have been renewed.
//
// The check is DescribeNamespace, which the SDK calls whenever a worker starts. GetSystemInfo would not do, because
// Temporal's authorizer allows that to everybody.
func (s *server) confirmDenial(ctx context.Context, request func() error) error {
	err := request()
	if !isDenied(err) {
		return err
	}
	_, checkErr := s.service.DescribeNamespace(ctx, &workflowservice.DescribeNamespaceRequest{Namespace: s.namespace})
	if isUnknown := checkErr != nil && !isFinal(checkErr); isUnknown || isDenied(checkErr) {
		return status.Error(codes.Unauthenticated, err.Error())
	}
	return request()
}

type noDenialRetriesKey struct{}

// withoutDenialRetries returns a context whose requests do not wait for a new token after PermissionDenied. The error is
// still not final, so the attempt can make other requests later.
func withoutDenialRetries(ctx context.Context) context.Context {
	return context.WithValue(ctx, noDenialRetriesKey{}, true)
}

func isDenied(err error) bool { return codeOf(err) == codes.PermissionDenied || isUnauthenticated(err) }

func isUnauthenticated(err error) bool { return codeOf(err) == codes.Unauthenticated }

// renewingHeaders applies confirmDenial to a request that Connection has intercepted. The SDK has already added its
// headers to that request, so each retry would have the same expired token. The check of the credentials passes through
// the whole SDK, and so the retry takes its headers from that check.
func (s *server) renewingHeaders(send func(context.Context) error) func(context.Context) error {
	var renewed metadata.MD
	return func(ctx context.Context) error {
		return s.confirmDenial(context.WithValue(withoutHeaders(ctx), headersKey{}, &renewed), func() error {
			headers, _ := metadata.FromOutgoingContext(ctx)
			headers = headers.Copy() // Copy also turns nil into an empty map
			maps.Copy(headers, renewed)
			return send(metadata.NewOutgoingContext(ctx, headers))
		})
	}
}

// headersKey is the context key of a *metadata.MD, in which recordHeaders stores the headers of a request.
type headersKey struct{}

func recordHeaders(ctx context.Context) {
	if target, ok := ctx.Value(headersKey{}).(*metadata.MD); ok {
		*target, _ = metadata.FromOutgoingContext(ctx)
	}
}

// withoutHeaders turns the context of an intercepted request into one for further requests. The SDK adds its headers to
// each of those again, and proxies reject a request with two Authorization headers.
func withoutHeaders(ctx context.Context) context.Context {
	return metadata.NewOutgoingContext(ctx, nil)
}
