package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/temporalapi/codecprobe"
	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
)

// inspector examines clients, to keep out of Redis what a program hides from Temporal's history.
type inspector struct {
	hasKeys      bool // the program has set encryption keys, or "none"
	grpcFailures codecprobe.Failures
}

// inspectOptions inspects a client that is about to connect, and adds a gRPC interceptor after all others.
func (i *inspector) inspectOptions(ctx context.Context, o *client.Options) error {
	dialing := o.ConnectionOptions.DialOptions
	o.ConnectionOptions.DialOptions = append(slices.Clip(dialing), grpc.WithChainUnaryInterceptor(i.grpcFailures.Intercept))
	ofProgram := slices.DeleteFunc(slices.Clone(dialing), func(option grpc.DialOption) bool {
		_, isOwn := option.(ownDialOption)
		return isOwn
	})
	return i.refusePlaintext(ctx, o.DataConverter, codecprobe.ChainOfOptions(cmp.Or(o.HostPort, client.DefaultHostPort), ofProgram))
}

// ownDialOption marks the plugin's gRPC interceptors. A probe leaves them out, because they would keep its connection.
type ownDialOption struct{ grpc.DialOption }

// inspectConnected inspects a data converter, and the connection of a client that the plugin may not have configured.
func (i *inspector) inspectConnected(ctx context.Context, data converter.DataConverter, c client.Client) error {
	chain := codecprobe.ChainOf(sdkside.InterceptorsOf(c))
	i.grpcFailures.Add(chain)
	return i.refusePlaintext(ctx, data, chain)
}

// inspectWorker inspects the client of a worker that starts, unless that client has the plugin.
func (i *inspector) inspectWorker(ctx context.Context, registry any) error {
	c := sdkside.ClientOfWorker(registry)
	if c == nil || sdkside.HasPlugin(c, Name) {
		return nil
	}
	sdkside.PrecedeActivityInterceptors(registry)
	return i.inspectConnected(ctx, sdkside.DataConverterOf(c), c)
}

// refusePlaintext returns an error if the program encrypts its payloads, and has given the plugin no keys. With keys it
// calls none of the program's code. Without keys, it passes one sample through the data converter and the gRPC
// interceptors, and does not send it. That tells encryption from a codec that only compresses.
func (i *inspector) refusePlaintext(ctx context.Context, data converter.DataConverter, chain codecprobe.Chain) error {
	const remedy = "set REDIS_ENCRYPTION_KEYS to a key, or to none if Redis may have plaintext (docs/security.md)"
	if i.hasKeys {
		return nil
	}
	encrypts, err := codecprobe.Encrypts(ctx, data, chain)
	switch {
	case err != nil:
		return fmt.Errorf("worker: cannot check whether the client encrypts its payloads: %w; %s", err, remedy)
	case encrypts:
		return errors.New("worker: the client encrypts its payloads, but Redis would get configs, sessions and large payloads in plaintext; " + remedy)
	}
	return nil
}
