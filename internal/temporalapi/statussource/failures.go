package statussource

import (
	"context"
	"sync/atomic"

	failurepb "go.temporal.io/api/failure/v1"
	historypb "go.temporal.io/api/history/v1"
	"go.temporal.io/api/proxy"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/temporalapi/codecprobe"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
)

// failureHider removes the messages that a gRPC interceptor of the client has decoded, because history hides them. It is
// safe for concurrent use.
type failureHider struct {
	client  client.Client
	decodes atomic.Pointer[bool] // nil until a probe has succeeded
}

func (h *failureHider) hideAll(ctx context.Context, ev *historypb.HistoryEvent) {
	_ = proxy.VisitFailures(ctx, ev, proxy.VisitFailuresOptions{Visitor: func(_ *proxy.VisitFailuresContext, failure *failurepb.Failure) error {
		h.hide(ctx, failure)
		return nil
	}})
}

// hide replaces the messages of a failure and its causes with their types. failure may be nil.
func (h *failureHider) hide(ctx context.Context, failure *failurepb.Failure) {
	for ; failure != nil && h.mayDecode(ctx); failure = failure.GetCause() {
		failure.Message = history.TypeOf(temporal.GetDefaultFailureConverter().FailureToError(failure))
	}
}

func (h *failureHider) mayDecode(ctx context.Context) bool {
	if known := h.decodes.Load(); known != nil {
		return *known
	}
	decodes, err := codecprobe.ChangesFailures(ctx, codecprobe.ChainOf(sdkside.InterceptorsOf(h.client)))
	if err != nil {
		return true
	}
	h.decodes.Store(&decodes)
	return decodes
}
