package workflowrun

import (
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
)

// This file has what the With functions do on a worker without the plugin, which writes no header for activities.

// warnWithoutPlugin logs a warning if the workflow's worker has no plugin. effect is the consequence for the user.
func warnWithoutPlugin(ctx workflow.Context, effect string) {
	if runOf(ctx) == nil {
		workflow.GetLogger(ctx).Warn(effect+": this worker has no temporal-redis plugin", "remedy", "give the plugin to the worker's client")
	}
}

const locksNeedPlugin = "WithLock, WithLimit and critical activities need the temporal-redis plugin on the workflow's worker; " +
	"give it to that worker's client"

// requirePluginForLocks fails the workflow task on a worker without the plugin, like scope.requirePlugin. Test environments
// and replayers start no real activities, so they need no plugin. The caller continues with the returned context.
func requirePluginForLocks(ctx workflow.Context) workflow.Context {
	switch {
	case runOf(ctx) != nil:
	case inTestEnvironment(ctx):
		warnWithoutPlugin(ctx, "activities run without a lock or limit")
	case workflow.IsReplaying(ctx):
		return sdkside.WithOutbound(ctx, func(next sdkside.Outbound) sdkside.Outbound {
			return &onlyReplays{interceptor.WorkflowOutboundInterceptorBase{Next: next}}
		})
	default:
		panic(locksNeedPlugin)
	}
	return ctx
}

// onlyReplays guards the context of a replayed call of WithLock, which can still schedule activities after the replay.
type onlyReplays struct {
	interceptor.WorkflowOutboundInterceptorBase
}

func (o *onlyReplays) ExecuteActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	if !o.Next.IsReplaying(ctx) {
		panic(locksNeedPlugin)
	}
	return o.Next.ExecuteActivity(ctx, activityType, args...)
}
