package activitytask

import "go.temporal.io/sdk/worker"

// The SDK runs each task on a new goroutine, whose stack Go doubles several times on the way into gRPC. Each time
// it has to adjust all frames, which takes a fifth of the processor time of a worker with short activities. It is
// much cheaper to grow the stack once, while it has few frames. The SDK calls MarkSlotUsed at that point.

// stackGrower is a slot supplier that grows the stack of each task when it begins.
type stackGrower struct{ worker.SlotSupplier }

// MarkSlotUsed implements worker.SlotSupplier.
func (g stackGrower) MarkSlotUsed(info worker.SlotMarkUsedInfo) {
	growStack(0)
	g.SlotSupplier.MarkSlotUsed(info)
}

// growStack has a frame for which Go needs a stack of 32 KiB. A larger one gains no more. The index and the
// result keep the compiler from removing the frame.
//
//go:noinline
func growStack(index int) byte {
	var frame [20 << 10]byte
	return frame[index]
}
