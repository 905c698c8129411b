package interceptors

import (
	"context"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/payloads"
)

// Init adds the outbound interceptor, which serves the calls of the activity's code.
func (a *attempt) Init(outbound interceptor.ActivityOutboundInterceptor) error {
	a.outbound = outbound
	out := &activityOutbound{attempt: a}
	out.Next = outbound
	return a.Next.Init(out)
}

// activityOutbound shows the author's code what it would see without the plugin.
type activityOutbound struct {
	interceptor.ActivityOutboundInterceptorBase
	attempt *attempt
}

// GetInfo returns the author's time-outs and the number of attempts that count. Interceptors of the host
// may call it before the attempt has begun.
func (o *activityOutbound) GetInfo(ctx context.Context) activity.Info {
	info := o.Next.GetInfo(ctx)
	activitytask.Restore(&info, o.attempt.clock)
	if author := o.attempt.env.widened(); author != nil {
		author.restoreInfo(&info)
	}
	return info
}

// RecordHeartbeat notes the heartbeat for waits, and for the watcher of the locks.
func (o *activityOutbound) RecordHeartbeat(ctx context.Context, details ...any) {
	ctx = payloads.OfHeartbeat(ctx)
	a := o.attempt
	if a.clock == nil { // an interceptor of the program calls it before the attempt has started
		o.Next.RecordHeartbeat(ctx, details...)
		return
	}
	a.heartbeats.noteHeartbeat(details)
	if a.watcher != nil {
		a.watcher.NoteHeartbeat()
	}
	o.Next.RecordHeartbeat(ctx, details...)
	a.clock.AfterHeartbeat()
}
