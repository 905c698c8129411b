package worker

import (
	"context"

	schedulepb "go.temporal.io/api/schedule/v1"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/temporalapi/openworkflows"
	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
	"github.com/compozy/temporal-redis/internal/uses"
)

// This file connects the plugin with package openworkflows, which keeps the data of open workflows from expiring.

func (p *Plugin) startKeeper(rt *runtime) *openworkflows.Keeper {
	o := p.options
	space, _ := keys.NewSpace(rt.options.Namespace, o.ChannelPrefix) // NewPublisher has checked both
	return openworkflows.Start(openworkflows.Options{
		Redis: rt.conns.configs.Client(), Space: space, Store: rt.store, Publisher: rt.publisher, Clients: &p.clients,
		Logger: o.Logger, Age: rt.telemetry.Metrics.SweepAge,
		FixedTTL: o.Redis.FixedTTL, PayloadTTL: o.ExternalPayloads.TTL, WorkflowID: o.WorkflowID, Queues: p.workflowQueues,
	})
}

// workflowQueues returns the task queues on which workers with the plugin run workflows.
func (p *Plugin) workflowQueues() (queues []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, state := range p.workers {
		if state.starts > 0 && state.runsWorkflows {
			queues = append(queues, state.queue)
		}
	}
	return queues
}

// noteClientOfWorker lets the sweeps and the holds use the connection of a worker whose client lacks the plugin.
func (p *Plugin) noteClientOfWorker(rt *runtime, state *workerState, registry any) {
	c := sdkside.ClientOfWorker(registry)
	if c == nil {
		return
	}
	p.mu.Lock()
	state.ofClient = c.WorkflowService()
	p.mu.Unlock()

	conn, _ := sdkside.InterceptorsOf(c)
	if namespace := sdkside.NamespaceOf(c); namespace != "" && (rt.temporalNamespace == "" || rt.temporalNamespace == namespace) {
		p.clients.AddNamespace(namespace, sdkside.DataConverterOf(c))
		p.clients.AddConnection(conn, namespace)
	}
}

// noteRequest lets the sweeps use the connection of a request. If the request creates or updates a schedule, it also
// extends what that schedule refers to. A client interceptor could not, because it sees no updates.
func (p *Plugin) noteRequest(ctx context.Context, conn *grpc.ClientConn, request any) {
	named, ok := request.(interface{ GetNamespace() string })
	if !ok {
		return
	}
	p.clients.AddConnection(conn, named.GetNamespace())
	if change, ok := request.(interface{ GetSchedule() *schedulepb.Schedule }); ok {
		if rt, err := p.open(ctx); err == nil {
			rt.keeper.KeepSchedule(named.GetNamespace(), change.GetSchedule())
		}
	}
}

// notePayloadUse keeps a large payload while a run is open.
func (p *Plugin) notePayloadUse(run uses.Run, key string) {
	if rt := p.current(); rt != nil {
		rt.keeper.Used(run, uses.Key(key, p.options.ExternalPayloads.TTL))
	}
}

// flushUses writes what the last workflows have used, unless Redis is unavailable. A stop ignores the error, because a
// replay records the uses again.
func (p *Plugin) flushUses(ctx context.Context, rt *runtime) {
	ctx, cancel := context.WithTimeout(ctx, p.options.FlushTimeout)
	defer cancel()
	if rt.conns.configs.Health().Available() {
		_ = rt.keeper.Flush(ctx)
	}
}
