package redisstate

import (
	"errors"
	"math"
	"math/rand/v2"
	"strconv"
	"testing"

	openapi "github.com/grpc-ecosystem/grpc-gateway/v2/protoc-gen-openapiv2/options"
	commonpb "go.temporal.io/api/common/v1"     //nolint:depguard // only samples of messages
	failurepb "go.temporal.io/api/failure/v1"   //nolint:depguard // likewise
	schedulepb "go.temporal.io/api/schedule/v1" //nolint:depguard // likewise
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/typepb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

func TestMessages_read_back_equal_from_each_store(t *testing.T) {
	t.Parallel()
	roundTripMessages[commonpb.RetryPolicy](t)
	roundTripMessages[failurepb.Failure](t)                // oneofs
	roundTripMessages[schedulepb.Schedule](t)              // timestamps, durations and maps
	roundTripMessages[openapi.Tag](t)                      // a map of google.protobuf.Value
	roundTripMessages[typepb.Type](t)                      // enums and Any
	roundTripMessages[descriptorpb.UninterpretedOption](t) // proto2
	roundTripMessages[structpb.Struct](t)
	roundTripMessages[wrapperspb.DoubleValue](t)
	roundTripMessages[fieldmaskpb.FieldMask](t)
	roundTripMessages[emptypb.Empty](t)
}

func roundTripMessages[T any, M interface {
	*T
	proto.Message
}](t *testing.T) {
	t.Helper()
	ctx, client, o := t.Context(), newClient(t, newServer(t)), quiet()
	o.NearCacheBytes = noNearCache
	configs := For[T](newStore(t, client, o))
	session := openSession(t, newSessions(t, client, o), "run")
	var loaded M
	cache := cacheWithLoad(t, o, func() M { return loaded })
	g := generator{rand.New(rand.NewPCG(seed.Get(), 0))}

	for i := range 30 {
		want, id := M(new(T)), strconv.Itoa(i)
		g.fill(want.ProtoReflect(), 4)
		wantEqual := func(where string, got M, err error) {
			if err != nil || !proto.Equal(got, want) {
				t.Fatalf("seed %d, %T in a %s: got %v, %v; want %v", seed.Get(), want, where, got, err, want)
			}
		}
		loaded = want
		must(t, errors.Join(errorOf(configs.Set(ctx, "", id, want)), session.Set(ctx, id, want), errorOf(cache.Get(ctx, id))))
		loaded = nil // only a hit is equal

		config, _, err := configs.Get(ctx, ID(id))
		wantEqual("config", config, err)
		got, err := SessionGet[M](ctx, session, id)
		wantEqual("session", got, err)
		got, err = cache.Get(ctx, id)
		wantEqual("cache", got, err)
	}
}

// fill sets about half of the fields of a message. Well-known types get valid values.
func (g generator) fill(m protoreflect.Message, depth int) {
	switch known := m.Interface().(type) {
	case *durationpb.Duration:
		known.Seconds, known.Nanos = oneOf[int64](g, 0, 1e9), oneOf[int32](g, 0, 1)
	case *timestamppb.Timestamp:
		known.Seconds, known.Nanos = oneOf[int64](g, 0, -1, 2e9), oneOf[int32](g, 0, 5e8)
	case *anypb.Any:
		_ = known.MarshalFrom(oneOf[proto.Message](g, new(emptypb.Empty), wrapperspb.String(g.text()))) // both are valid
	case *structpb.Value:
		value, _ := structpb.NewValue(g.untyped(2)) // it has only the types of JSON
		known.Kind = value.GetKind()
	default:
		fields := m.Descriptor().Fields()
		for i := range fields.Len() {
			if field := fields.Get(i); field.Cardinality() == protoreflect.Required || (depth > 0 && g.IntN(2) == 0) {
				g.fillField(m, field, depth-1)
			}
		}
	}
}

func (g generator) fillField(m protoreflect.Message, field protoreflect.FieldDescriptor, depth int) {
	switch {
	case field.IsMap():
		members := m.Mutable(field).Map()
		for range g.IntN(3) {
			members.Set(g.like(field.MapKey().Default(), 0).MapKey(), g.like(members.NewValue(), depth))
		}
	case field.IsList():
		list := m.Mutable(field).List()
		for range g.IntN(3) {
			list.Append(g.like(list.NewElement(), depth))
		}
	default:
		m.Set(field, g.like(m.NewField(field), depth))
	}
}

// like returns a value with the type of an empty one.
func (g generator) like(empty protoreflect.Value, depth int) protoreflect.Value {
	value := empty.Interface()
	switch typed := value.(type) {
	case protoreflect.Message:
		g.fill(typed, depth)
	case protoreflect.EnumNumber:
		value = protoreflect.EnumNumber(g.Int32N(2))
	case bool:
		value = oneOf(g, false, true)
	case string:
		value = g.text()
	case []byte:
		value = oneOf(g, []byte{}, []byte{0xff, 0})
	case int32:
		value = oneOf[int32](g, 0, math.MinInt32)
	case int64:
		value = oneOf[int64](g, 0, math.MinInt64+1)
	case uint64:
		value = oneOf[uint64](g, 0, math.MaxUint64)
	case float32:
		value = g.Float32()
	case float64:
		value = oneOf(g, 0, g.float(), math.Inf(1), math.NaN())
	}
	return protoreflect.ValueOf(value)
}
