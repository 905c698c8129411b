package codecprobe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/proto"
)

// timeout bounds a probe, because a codec may call a key service.
const timeout = 10 * time.Second

// Chain passes a request through gRPC interceptors, and then to last instead of the server.
type Chain func(ctx context.Context, method string, request, reply any, last func(request any)) error

// ChainOfOptions returns the interceptors of dial options, or nil if there are no options.
func ChainOfOptions(target string, options []grpc.DialOption) Chain {
	if len(options) == 0 {
		return nil
	}
	return func(ctx context.Context, method string, request, reply any, last func(any)) error {
		stop := func(_ context.Context, _ string, request, _ any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
			last(request)
			return nil
		}
		// gRPC shows the interceptors of options only by running them. This connection never connects, so it gets
		// credentials only because gRPC requires some.
		conn, err := grpc.NewClient(target, slices.Concat(
			[]grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(nil))}, options, []grpc.DialOption{grpc.WithChainUnaryInterceptor(stop)})...)
		if err != nil {
			return err
		}
		defer conn.Close()
		return conn.Invoke(ctx, method, request, reply)
	}
}

// ChainOf returns the chain of a connection's interceptors, or nil if there are none.
func ChainOf(conn *grpc.ClientConn, interceptors grpc.UnaryClientInterceptor) Chain {
	if interceptors == nil {
		return nil
	}
	return func(ctx context.Context, method string, request, reply any, last func(any)) error {
		invoke := func(_ context.Context, _ string, request, _ any, _ *grpc.ClientConn, _ ...grpc.CallOption) error {
			last(request)
			return nil
		}
		return interceptors(ctx, method, request, reply, conn, invoke)
	}
}

// Encrypts reports whether payloads are unreadable after a data converter or a chain. Each may be nil. An error means that
// one of them has failed, panicked or not returned in time.
func Encrypts(ctx context.Context, data converter.DataConverter, chain Chain) (bool, error) {
	return guarded(ctx, func(ctx context.Context) (bool, error) {
		if encrypts, err := converterEncrypts(data); encrypts || err != nil {
			return encrypts, err
		}
		return chainEncrypts(ctx, chain)
	})
}

func converterEncrypts(data converter.DataConverter) (_ bool, err error) {
	if data == nil {
		return false, nil
	}
	// A converter may accept only some types.
	for _, value := range []any{sample(), &commonpb.WorkflowType{Name: sample()}, []byte(sample())} {
		var payloads *commonpb.Payloads
		if payloads, err = data.ToPayloads(value); err == nil {
			return isEncrypted(payloads, func() *commonpb.Payloads {
				again, _ := data.ToPayloads(value)
				return again
			}), nil
		}
	}
	return false, fmt.Errorf("the data converter has failed: %w", err)
}

// chainEncrypts uses the result of a query that does not exist. It changes nothing if an interceptor sends it after all.
func chainEncrypts(ctx context.Context, chain Chain) (encrypts bool, _ error) {
	if chain == nil {
		return false, nil
	}
	payloads, err := converter.GetDefaultDataConverter().ToPayloads(sample())
	if err != nil {
		return false, err
	}
	hasArrived := false
	send := func(result *commonpb.Payloads, last func(any)) error {
		return chain(ctx, workflowservice.WorkflowService_RespondQueryTaskCompleted_FullMethodName,
			&workflowservice.RespondQueryTaskCompletedRequest{QueryResult: result}, new(workflowservice.RespondQueryTaskCompletedResponse), last)
	}
	encode := func() (encoded *commonpb.Payloads, _ error) {
		err := send(proto.CloneOf(payloads), func(request any) {
			sent, _ := request.(*workflowservice.RespondQueryTaskCompletedRequest)
			hasArrived, encoded = true, proto.CloneOf(sent.GetQueryResult()) // an interceptor may restore the request
		})
		return encoded, err
	}
	encoded, err := encode()
	encrypts = hasArrived && isEncrypted(encoded, func() *commonpb.Payloads {
		again, _ := encode()
		return again
	})
	// An interceptor that also rejects a request without payloads is no codec, and must not keep the program from starting.
	if err != nil && !hasArrived && send(nil, func(any) {}) == nil {
		return false, fmt.Errorf("a gRPC codec has failed: %w", err)
	}
	return encrypts, nil
}

// isEncrypted reports whether the encoded sample needs a key. encodeAgain encodes the sample once more.
func isEncrypted(encoded *commonpb.Payloads, encodeAgain func() *commonpb.Payloads) bool {
	all := encoded.GetPayloads()
	if slices.ContainsFunc(all, func(p *commonpb.Payload) bool { return isReadable(p.GetData()) }) {
		return false
	}
	// What this package cannot decompress may have a cipher inside. Its nonce then makes two encodings differ.
	isCompressed := slices.ContainsFunc(all, func(p *commonpb.Payload) bool {
		return otherCompression.Match(p.GetMetadata()[converter.MetadataEncoding])
	})
	return !isCompressed || !proto.Equal(encoded, encodeAgain())
}

// guarded runs a probe, whose calls of the program's code may hang or panic.
func guarded(ctx context.Context, probe func(context.Context) (bool, error)) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	type result struct {
		found bool
		err   error
	}
	done := make(chan result, 1)
	go func() {
		r := result{err: errors.New("a codec or gRPC interceptor has panicked")}
		defer func() {
			_ = recover()
			done <- r
		}()
		r.found, r.err = probe(ctx)
	}()
	select {
	case r := <-done:
		return r.found, r.err
	case <-ctx.Done():
		return false, fmt.Errorf("a codec or gRPC interceptor has not returned: %w", ctx.Err())
	}
}
