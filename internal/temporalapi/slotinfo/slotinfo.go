// Package slotinfo creates the arguments with which one slot supplier calls another that it wraps. The SDK has no
// constructor for them.
package slotinfo

import (
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/worker"
)

// Reason has the values of the SDK's SlotReleaseReason, which it does not export.
type Reason int

// Why a slot is released.
const (
	TaskProcessed Reason = iota
	Unused
)

// Reporter has the methods that are common to all arguments that the SDK passes to a slot supplier.
type Reporter interface {
	Logger() log.Logger
	MetricsHandler() client.MetricsHandler
}

// New returns the argument of MarkSlotUsed and ReleaseSlot for a slot of the wrapped supplier.
func New(r Reporter, slot *worker.SlotPermit, reason Reason) worker.SlotReleaseInfo {
	return newInfo(worker.SlotReleaseInfo.Reason, r, slot, reason)
}

// newInfo creates an info. Its first argument only lets the compiler infer R, the SDK's unexported type for the reason.
func newInfo[R ~int](_ func(worker.SlotReleaseInfo) R, r Reporter, slot *worker.SlotPermit, reason Reason) info[R] {
	return info[R]{Reporter: r, slot: slot, reason: R(reason)}
}

type info[R ~int] struct {
	Reporter
	slot   *worker.SlotPermit
	reason R
}

func (i info[R]) Permit() *worker.SlotPermit { return i.slot }
func (i info[R]) Reason() R                  { return i.reason }
