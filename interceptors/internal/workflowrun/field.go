package workflowrun

import (
	"bytes"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
)

// field is the plugin's field in the header of an activity, as the plugin has written it.
//
// Some programs forward all header fields: from an activity to a workflow that it starts, and from that workflow to its
// activities. Their interceptors or propagators then replace this field with that of the first activity, which has
// another config and other locks.
type field struct {
	header map[string]*commonpb.Payload // nil if nothing was written
	value  *commonpb.Payload
}

// writeField sets the plugin's field in the header of ctx.
func writeField(ctx workflow.Context, content *callheader.Header) field {
	value, err := callheader.Encode(*content)
	if err != nil {
		workflow.GetLogger(ctx).Error("activity scheduled without the plugin's header", "error", err)
		return field{}
	}
	header := interceptor.WorkflowHeader(ctx)
	if header != nil {
		header[callheader.Key] = value
	}
	return field{header: header, value: value}
}

// restore puts the field back if the field of another call has replaced it. forwarded is the data of the plugin's field in
// the workflow's own header, or nil. restore leaves what the program has done on purpose: a field that is removed or
// encrypted, or that the program has built for this activity with interceptors.Header.
func (f field) restore(forwarded []byte) {
	current := f.header[callheader.Key].GetData()
	if bytes.Equal(current, f.value.GetData()) {
		return
	}
	other, isReadable := callheader.Peek(&commonpb.Header{Fields: f.header})
	if isReadable && (other.IsFromWorkflow() || bytes.Equal(current, forwarded)) {
		f.header[callheader.Key] = f.value
	}
}

// thenRestoring returns a scheduler that restores fields after next. The SDK calls the program's propagators after all
// interceptors, so the plugin cannot write later than they do. But the SDK keeps the header's map, and does not read it
// until the workflow's code blocks.
func thenRestoring(fields *[]field, forwarded []byte, next scheduler) scheduler {
	return func(ctx workflow.Context) workflow.Future {
		future := next(ctx)
		for _, f := range *fields {
			f.restore(forwarded)
		}
		return future
	}
}
