package sdkside

import (
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/workflow"
)

// WithoutDeadlockDetection calls f in workflow code, and pauses the SDK's deadlock detector meanwhile. The SDK offers that only
// for the methods of a data converter.
func WithoutDeadlockDetection(ctx workflow.Context, f func()) {
	pausing, _ := workflow.DataConverterWithoutDeadlockDetection(calling{f: f}).(workflow.ContextAware)
	_, _ = pausing.WithWorkflowContext(ctx).ToPayload(nil)
}

// calling is a data converter whose only method calls a function.
type calling struct {
	converter.DataConverter
	f func()
}

func (c calling) ToPayload(any) (*commonpb.Payload, error) {
	c.f()
	return new(commonpb.Payload), nil
}
