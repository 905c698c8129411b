package worker

import (
	"context"
	"slices"
	"strings"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
)

// useTemporal sets the connection on which the plugin asks how workflows ended. The SDK does not give a
// client to plugins, so the plugin takes the connection from the workers' polls.
func (p *Plugin) useTemporal(service workflowservice.WorkflowServiceClient) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.temporal = service
}

// interceptRequests adds gRPC interceptors to a client. One sees the polls of its workers: only workers
// poll, and another client on the plugin may be closed at any time. The other lets their activities wait.
func (p *Plugin) interceptRequests(o *client.Options) {
	all := []grpc.UnaryClientInterceptor{
		func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if strings.Contains(method, "/Poll") {
				p.useTemporal(workflowservice.NewWorkflowServiceClient(c))
			}
			addVersion(req)
			return invoke(ctx, method, req, reply, c, opts...)
		},
	}
	if p.asksForTime() {
		all = append(all, activitytask.Connection{Worker: p.tasksOf, ServesTask: interceptors.AsksForTime, Logger: p.options.Logger}.Intercept)
	}
	o.ConnectionOptions.DialOptions = append(slices.Clone(o.ConnectionOptions.DialOptions), grpc.WithChainUnaryInterceptor(all...))
}

func (p *Plugin) asksForTime() bool { return p.options.Pause.Attempts != interceptors.Off }

// tasksOf returns the worker with this instance key if it has the interceptors of this plugin, else nil.
func (p *Plugin) tasksOf(key string) *activitytask.Worker {
	p.mu.Lock()
	defer p.mu.Unlock()
	if state := p.workers[key]; state != nil {
		return state.tasks
	}
	return nil
}
