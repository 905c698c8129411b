package redistest

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// Hook is a redis.Hook that is called instead of sending a pipeline or a single command. It calls send to pass the
// commands on.
type Hook func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error

// DialHook implements redis.Hook.
func (Hook) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook implements redis.Hook.
func (h Hook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return h(ctx, []redis.Cmder{cmd}, func(ctx context.Context, _ []redis.Cmder) error { return next(ctx, cmd) })
	}
}

// ProcessPipelineHook implements redis.Hook.
func (h Hook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { return h(ctx, cmds, next) }
}

// PassOn is a hook that changes nothing. Embed it in a hook that only dials.
var PassOn Hook = func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
	return send(ctx, cmds)
}

// OnPipeline returns a hook that calls h only for pipelines and transactions.
func OnPipeline(h Hook) redis.Hook { return pipelinesOnly{h} }

type pipelinesOnly struct{ Hook }

func (pipelinesOnly) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

// OnCommand is a redis.Hook that is called instead of sending a single command. It does not see pipelines.
type OnCommand func(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error

// DialHook implements redis.Hook.
func (OnCommand) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook implements redis.Hook.
func (h OnCommand) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return h(ctx, cmd, next) }
}

// ProcessPipelineHook implements redis.Hook.
func (OnCommand) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}
