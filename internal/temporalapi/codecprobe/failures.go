package codecprobe

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
)

// Failures knows whether the gRPC interceptors of some clients change failures. The zero value is ready for use, and safe
// for concurrent use.
type Failures struct {
	areChanged atomic.Bool
	isProbing  atomic.Bool
	unknown    sync.Map // the chains whose probe has not succeeded yet, as *Chain
}

// maxAddWait is how long Add waits for its probe, which a slow interceptor can delay.
const maxAddWait = 2 * time.Second

// Add probes a chain, which may be nil. The probe has no payload, so it calls no codec.
func (f *Failures) Add(chain Chain) {
	if chain == nil {
		return
	}
	f.unknown.Store(&chain, true)
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.probe(&chain)
	}()
	select {
	case <-done:
	case <-time.After(maxAddWait):
	}
}

// Intercept is a gRPC interceptor for the end of a chain, which then needs no probe. It looks at the request that the SDK
// sends before a worker polls.
func (f *Failures) Intercept(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if _, isFirst := request.(*workflowservice.GetSystemInfoRequest); isFirst && followsFailureInterceptor() {
		f.areChanged.Store(true)
	}
	return invoke(ctx, method, request, reply, conn, options...)
}

// MayBeChanged reports whether an interceptor changes failures, or a probe has failed. In that case it repeats the probe in
// the background. It does not block.
func (f *Failures) MayBeChanged() bool {
	if f.areChanged.Load() {
		return true
	}
	for key := range f.unknown.Range {
		chain, _ := key.(*Chain)
		if !f.isProbing.Swap(true) {
			go func() {
				defer f.isProbing.Store(false)
				f.probe(chain)
			}()
		}
		return true
	}
	return f.areChanged.Load() // a probe may have ended meanwhile
}

func (f *Failures) probe(chain *Chain) {
	changes, err := guarded(context.Background(), func(ctx context.Context) (changes bool, err error) {
		err = (*chain)(ctx, workflowservice.WorkflowService_GetSystemInfo_FullMethodName,
			new(workflowservice.GetSystemInfoRequest), new(workflowservice.GetSystemInfoResponse),
			func(any) { changes = followsFailureInterceptor() })
		return changes, err
	})
	if changes {
		f.areChanged.Store(true)
	}
	if err == nil {
		f.unknown.Delete(chain)
	}
}

// followsFailureInterceptor reports whether the caller is a gRPC interceptor that comes after one of
// proxy.NewFailureVisitorInterceptor. The SDK's converter.NewFailureGRPCClientInterceptor is such an interceptor.
func followsFailureInterceptor() bool {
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
