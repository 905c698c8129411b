package sdkside

import (
	"maps"
	"reflect"

	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/workflow"
)

// lookup is a context that records the first and the last key passed to Value. It reveals the SDK's unexported context keys.
type lookup struct {
	workflow.Context
	firstKey, key any
}

func (l *lookup) Value(key any) any {
	if l.firstKey == nil {
		l.firstKey = key
	}
	l.key = key
	return l.Context.Value(key)
}

// Direct returns the SDK's own implementation at the end of the outbound interceptor chain, or nil if it is not found.
// Calls on the result bypass all interceptors. ctx is the context that InterceptWorkflow got.
func Direct(ctx workflow.Context) Outbound {
	seen := &lookup{Context: ctx}
	workflow.GetInfo(seen)
	sdk, _ := ctx.Value(seen.key).(Outbound)
	return sdk
}

// WithOutbound returns a context whose calls of the SDK pass through the result of wrap first. It works without the plugin.
func WithOutbound(ctx workflow.Context, wrap func(next Outbound) Outbound) workflow.Context {
	seen := &lookup{Context: ctx}
	workflow.GetInfo(seen)
	chain, _ := ctx.Value(seen.firstKey).(Outbound)
	return workflow.WithValue(ctx, seen.firstKey, wrap(chain))
}

// WithOwnHeader returns a context with a copy of the header. A command keeps the header's map, so all activities that
// an interceptor schedules for one call would otherwise get the header of the last.
func WithOwnHeader(ctx workflow.Context) workflow.Context {
	seen := &lookup{Context: ctx}
	header := interceptor.WorkflowHeader(seen)
	return workflow.WithValue(ctx, seen.key, maps.Clone(header))
}

// Future is a future of the SDK. Unlike a program's wrapper, it runs none of the program's code, and a Selector
// accepts it.
type Future interface {
	workflow.Future
	// GetValueAndError does not block, and does not count as progress of the coroutine.
	GetValueAndError() (any, error)
}

// Unwrap returns the SDK's future behind f: either f itself, or a future that f embeds. It returns nil if there is none.
//
//workflowcheck:ignore
func Unwrap(f workflow.Future) Future {
	for {
		if ofSDK, ok := f.(Future); ok {
			return ofSDK
		}
		embedded := field(reflect.ValueOf(f), "Future")
		if !embedded.IsValid() || !embedded.CanInterface() {
			return nil
		}
		f, _ = reflect.TypeAssert[workflow.Future](embedded)
	}
}

// NewFutureLike is like workflow.NewFuture, but the new future decodes its value with the data converter of an
// activity's future. A plain future would use the workflow's converter, which has another serialization context.
//
// A Selector accepts no wrapper, so the function copies the SDK's future and replaces its first field, which stores the
// result. If there is no such field, it returns a plain future. Only test environments need this function.
//
//workflowcheck:ignore
func NewFutureLike(ctx workflow.Context, ofActivity workflow.Future) (workflow.Future, workflow.Settable) {
	plain, settable := workflow.NewFuture(ctx)
	original := reflect.Indirect(reflect.ValueOf(ofActivity))
	if original.Kind() != reflect.Struct || original.NumField() == 0 || original.Field(0).Type() != reflect.TypeOf(plain) {
		return plain, settable
	}
	clone := reflect.New(original.Type())
	clone.Elem().Set(original)
	result := clone.Elem().Field(0)
	reflect.NewAt(result.Type(), result.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(plain)) // the field is unexported
	future, _ := reflect.TypeAssert[workflow.Future](clone)
	return future, settable
}

// CancelSource returns the most distant ancestor of ctx that has the same Done channel, or ctx itself if there is none.
// Calling Err on that ancestor is several times faster, because it skips the value contexts in between.
//
//workflowcheck:ignore
func CancelSource(ctx workflow.Context) workflow.Context {
	for done := ctx.Done(); ; {
		embedded := field(reflect.ValueOf(ctx), "Context")
		if !embedded.IsValid() || !embedded.CanInterface() {
			return ctx
		}
		parent, _ := reflect.TypeAssert[workflow.Context](embedded)
		if parent == nil || parent.Done() != done {
			return ctx
		}
		ctx = parent
	}
}

// NamespaceOfWorker returns the Temporal namespace of the worker that is the registry of a plugin's StartWorker. It returns
// "" for any other registry, such as that of a test environment.
func NamespaceOfWorker(registry any) string {
	namespace := field(field(reflect.ValueOf(registry), "executionParams"), "Namespace")
	if namespace.Kind() != reflect.String {
		return ""
	}
	return namespace.String()
}

// field returns a field of the struct that v is or points to, or the zero Value.
func field(v reflect.Value, name string) reflect.Value {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if v.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	found, ok := v.Type().FieldByName(name)
	if !ok {
		return reflect.Value{}
	}
	value, _ := v.FieldByIndexErr(found.Index) // returns the zero Value if an embedded pointer is nil
	return value
}
