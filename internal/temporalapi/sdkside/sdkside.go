// Package sdkside gets the plugin past a program's own interceptors, to the SDK.
//
// The plugin's interceptor is the last in the list, so it is the first to see a workflow's outbound calls. The
// interceptor [First] reserves a second position for the plugin, which sees those calls last:
//
//	workflow code -> the plugin -> the worker's interceptors -> the client's interceptors -> First -> the SDK
//
// The result of a workflow or an activity takes the same path, so that position also sees it as history will record it.
//
// If only the worker has the plugin, the client's interceptors are between First and the SDK.
//
// internals.go, client.go and failures.go rely on details that the SDK does not document. TestOwnInterceptor* and
// TestEventsShowNoMoreOfAnErrorThanHistory in internal/e2e cover them, and `make versions` runs those on the newest SDK.
package sdkside

import (
	"sync"

	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/workflow"
)

// Outbound is an interceptor of the calls that workflow code makes to the SDK.
type Outbound = interceptor.WorkflowOutboundInterceptor

// Inbound is an interceptor of the calls that the SDK makes to workflow code.
type Inbound = interceptor.WorkflowInboundInterceptor

// First reserves the position next to the SDK. Put it at the front of the interceptors of a client, worker
// or replayer. It does nothing by itself. If a chain has it several times, only the first occurrence counts.
var First interceptor.Interceptor = new(first)

type first struct{ interceptor.InterceptorBase }

func (*first) InterceptWorkflow(ctx workflow.Context, next interceptor.WorkflowInboundInterceptor) interceptor.WorkflowInboundInterceptor {
	return &inbound{interceptor.WorkflowInboundInterceptorBase{Next: next}, workflow.GetInfo(ctx)}
}

type inbound struct {
	interceptor.WorkflowInboundInterceptorBase
	run *workflow.Info
}

// positions maps a run's *workflow.Info to the position that First has reserved, so that Insert and InsertInbound can
// find it. An entry exists only while the run's interceptors are in Init. The map is global because Init gets no context.
var positions sync.Map

// position is where First stands in the two chains of a run.
type position struct {
	in  *inbound
	out interceptor.WorkflowOutboundInterceptorBase
}

func (i *inbound) Init(next Outbound) error {
	reserved := &position{in: i}
	reserved.out.Next = next
	if _, hasOne := positions.LoadOrStore(i.run, reserved); hasOne {
		return i.Next.Init(next)
	}
	defer positions.Delete(i.run)
	return i.Next.Init(&reserved.out)
}

// Insert puts the result of wrap into a chain, and returns that chain. Its position is the one that First has reserved,
// or else the front. Call it from Init.
func Insert(run *workflow.Info, chain Outbound, wrap func(next Outbound) Outbound) Outbound {
	found, _ := positions.Load(run)
	reserved, isReserved := found.(*position)
	if !isReserved {
		return wrap(chain)
	}
	reserved.out.Next = wrap(reserved.out.Next)
	return chain
}

// InsertInbound is Insert for the inbound chain. The result of wrap must not depend on a call of its own Init.
func InsertInbound(run *workflow.Info, chain Inbound, wrap func(next Inbound) Inbound) Inbound {
	found, _ := positions.Load(run)
	reserved, isReserved := found.(*position)
	if !isReserved {
		return wrap(chain)
	}
	reserved.in.Next = wrap(reserved.in.Next)
	return chain
}
