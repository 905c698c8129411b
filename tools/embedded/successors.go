//go:build unix

package main

import (
	"context"
	"os"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
)

// onlySuccessors makes the server act like a future one, which has removed three calls in favor of their successors. It
// is no flag, because the tests choose the server's flags.
var onlySuccessors = os.Getenv("EMBEDDED_ONLY_SUCCESSORS") != ""

func rejectOldCalls(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	switch request.(type) {
	case *workflowservice.UpdateActivityOptionsRequest, *workflowservice.PauseActivityRequest, *workflowservice.UnpauseActivityRequest:
		if onlySuccessors {
			return nil, serviceerror.NewUnimplemented("unknown method " + info.FullMethod)
		}
	}
	return handle(ctx, request)
}
