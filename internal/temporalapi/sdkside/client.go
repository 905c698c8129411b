package sdkside

import (
	"context"
	"reflect"
	"slices"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/interceptor"
	"google.golang.org/grpc"
)

// The SDK does not show a plugin the options of a client that lacks the plugin. These functions read its fields, and
// return nil for what they do not recognize, such as a test environment or a mock. TestProgramThatEncrypts* and
// TestEventsHaveTheError* in internal/e2e cover them.

// ClientOfWorker returns the client of a worker.
func ClientOfWorker(worker any) client.Client {
	return unexported[client.Client](field(reflect.ValueOf(worker), "client"))
}

// HasPlugin reports whether a client has a plugin with this name.
func HasPlugin(c client.Client, name string) bool {
	return slices.Contains(unexported[[]string](field(reflect.ValueOf(c), "clientPluginNames")), name)
}

// PrecedeActivityInterceptors gives AfterInterceptors a position before the interceptors of a worker's client, for a
// worker that has not started. It changes nothing for workflows.
func PrecedeActivityInterceptors(worker any) {
	// Change the list in place, because the SDK has already handed it to the poller of local activities.
	all := unexported[[]interceptor.WorkerInterceptor](field(field(reflect.ValueOf(worker), "registry"), "interceptors"))
	if len(all) > 0 && all[0] != First {
		all[0] = &preceded{all[0]}
	}
}

// preceded is an interceptor that has First in front of it in the chain of each activity.
type preceded struct{ interceptor.WorkerInterceptor }

func (p *preceded) InterceptActivity(ctx context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	return First.InterceptActivity(ctx, p.WorkerInterceptor.InterceptActivity(ctx, next))
}

// ClientFinder is a client interceptor that finds the client, which the SDK does not give to plugins. It has to be the
// last interceptor, and intercepts nothing.
type ClientFinder struct {
	interceptor.ClientInterceptorBase
	Client client.Client
}

// InterceptClient implements interceptor.ClientInterceptor.
func (f *ClientFinder) InterceptClient(next interceptor.ClientOutboundInterceptor) interceptor.ClientOutboundInterceptor {
	f.Client = unexported[client.Client](field(reflect.ValueOf(next), "client"))
	return next
}

// DataConverterOf returns the data converter of a client.
func DataConverterOf(c client.Client) converter.DataConverter {
	return unexported[converter.DataConverter](field(reflect.ValueOf(c), "dataConverter"))
}

// NamespaceOf returns the namespace of a client.
func NamespaceOf(c client.Client) string {
	return unexported[string](field(reflect.ValueOf(c), "namespace"))
}

// InterceptorsOf returns the connection of a client, and all its gRPC interceptors as one.
func InterceptorsOf(c client.Client) (*grpc.ClientConn, grpc.UnaryClientInterceptor) {
	conn := field(reflect.ValueOf(c), "conn")
	return unexported[*grpc.ClientConn](conn), unexported[grpc.UnaryClientInterceptor](field(field(conn, "dopts"), "unaryInt"))
}

// unexported returns the value of an unexported field, or the zero value.
func unexported[T any](field reflect.Value) (value T) {
	if field.CanAddr() {
		value, _ = reflect.TypeAssert[T](reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem())
	}
	return value
}
