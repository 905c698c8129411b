package codecprobe

import (
	"context"
	"runtime"
	"strings"

	"go.temporal.io/api/workflowservice/v1"
)

// ChangesFailures reports whether a chain has an interceptor for failures. The chain may be nil. The probe has no payload,
// so it calls no codec.
func ChangesFailures(ctx context.Context, chain Chain) (bool, error) {
	if chain == nil {
		return false, nil
	}
	return guarded(ctx, func(ctx context.Context) (changes bool, err error) {
		err = chain(ctx, workflowservice.WorkflowService_GetSystemInfo_FullMethodName,
			new(workflowservice.GetSystemInfoRequest), new(workflowservice.GetSystemInfoResponse),
			func(any) { changes = FollowsFailureInterceptor() })
		return changes, err
	})
}

// FollowsFailureInterceptor reports whether the caller is a gRPC interceptor that comes after one of
// proxy.NewFailureVisitorInterceptor. The SDK's converter.NewFailureGRPCClientInterceptor is such an interceptor.
func FollowsFailureInterceptor() bool {
	var callers [256]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if strings.Contains(frame.Function, ".NewFailureVisitorInterceptor.") { // inlining changes the rest of the name
			return true
		}
		if !more {
			return false
		}
	}
}
