package activitytask

import (
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/worker"
)

// This file has the arguments with which Slots calls the supplier that it wraps.

// reservation is the SDK's request for a slot, with the number of slots that the supplier has issued.
type reservation struct {
	worker.SlotReservationInfo
	slots *Slots
}

func (r reservation) NumIssuedSlots() int { return int(r.slots.poolSize.Load()) }

// releaseReason has the values of the SDK's SlotReleaseReason.
type releaseReason int

const (
	taskProcessed releaseReason = iota
	slotUnused
)

// reporter is the part that all of the SDK's arguments to a supplier have.
type reporter interface {
	Logger() log.Logger
	MetricsHandler() client.MetricsHandler
}

// infoOf returns the argument of MarkSlotUsed and ReleaseSlot for one of the supplier's slots.
func infoOf(r reporter, slot *worker.SlotPermit, reason releaseReason) worker.SlotReleaseInfo {
	return newSlotInfo(worker.SlotReleaseInfo.Reason, r, slot, reason)
}

// newSlotInfo infers the type of the reason from its first argument, because the SDK does not export that type.
func newSlotInfo[Reason ~int](_ func(worker.SlotReleaseInfo) Reason, r reporter, slot *worker.SlotPermit, reason releaseReason) slotInfo[Reason] {
	return slotInfo[Reason]{reporter: r, slot: slot, reason: Reason(reason)}
}

type slotInfo[Reason ~int] struct {
	reporter
	slot   *worker.SlotPermit
	reason Reason
}

func (i slotInfo[Reason]) Permit() *worker.SlotPermit { return i.slot }
func (i slotInfo[Reason]) Reason() Reason             { return i.reason }
