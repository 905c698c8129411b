package statussource

import (
	"context"
	"sync"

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
	client   client.Client
	probed   sync.Once
	failures codecprobe.Failures
}

func (h *failureHider) hideAll(ctx context.Context, ev *historypb.HistoryEvent) {
	_ = proxy.VisitFailures(ctx, ev, proxy.VisitFailuresOptions{Visitor: func(_ *proxy.VisitFailuresContext, failure *failurepb.Failure) error {
		h.hide(failure)
		return nil
	}})
}

// hide replaces the messages of a failure and its causes with their types. failure may be nil.
func (h *failureHider) hide(failure *failurepb.Failure) {
	for ; failure != nil && h.mayDecode(); failure = failure.GetCause() {
		failure.Message = history.TypeOf(temporal.GetDefaultFailureConverter().FailureToError(failure))
	}
}

func (h *failureHider) mayDecode() bool {
	h.probed.Do(func() { h.failures.Add(codecprobe.ChainOf(sdkside.InterceptorsOf(h.client))) })
	return h.failures.MayBeChanged()
}
