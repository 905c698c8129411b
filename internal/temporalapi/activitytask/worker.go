package activitytask

import (
	"cmp"
	"context"

	"go.temporal.io/sdk/worker"
)

// Worker is what the activities of one worker share. Their contexts have it, also while the SDK stores
// their results.
type Worker struct {
	queue string
	slots *Slots // nil: the host has a tuner of its own
}

type workerKey struct{}

// sdkSlots is the SDK's default of MaxConcurrentActivityExecutionSize.
const sdkSlots = 1000

// Configure changes the options of a worker, so that up to mostWaiting of its attempts wait without a slot.
// With a mostWaiting of 0, or a tuner of the host's, they keep theirs.
func Configure(o *worker.Options, queue string, mostWaiting int) (*Worker, error) {
	w := &Worker{queue: queue}
	if o.Tuner == nil && mostWaiting > 0 {
		size := o.MaxConcurrentActivityExecutionSize
		if size <= 0 {
			size = sdkSlots
		}
		w.slots = NewSlots(size, mostWaiting)
		if err := setTuner(o, w.slots); err != nil {
			return nil, err
		}
	}
	background := cmp.Or(o.BackgroundActivityContext, context.Background())
	o.BackgroundActivityContext = context.WithValue(background, workerKey{}, w)
	return w, nil
}

// setTuner replaces the numbers of slots in a worker's options by a tuner that has the same.
func setTuner(o *worker.Options, slots *Slots) error {
	fixed, err := worker.NewFixedSizeTuner(worker.FixedSizeTunerOptions{
		NumWorkflowSlots:      o.MaxConcurrentWorkflowTaskExecutionSize,
		NumActivitySlots:      o.MaxConcurrentActivityExecutionSize,
		NumLocalActivitySlots: o.MaxConcurrentLocalActivityExecutionSize,
		NumNexusSlots:         o.MaxConcurrentNexusTaskExecutionSize,
	})
	if err != nil {
		return err
	}
	o.Tuner = tuner{WorkerTuner: fixed, slots: slots}

	// The SDK refuses these beside a tuner.
	o.MaxConcurrentActivityExecutionSize = 0
	o.MaxConcurrentLocalActivityExecutionSize = 0
	o.MaxConcurrentNexusTaskExecutionSize = 0
	if o.MaxConcurrentWorkflowTaskExecutionSize != 1 { // it also refuses a single workflow slot, and still has to see that
		o.MaxConcurrentWorkflowTaskExecutionSize = 0
	}
	return nil
}

// tuner is the SDK's own, with other slots for activities.
type tuner struct {
	worker.WorkerTuner
	slots *Slots
}

func (t tuner) GetActivityTaskSlotSupplier() worker.SlotSupplier { return t.slots }

// WorkerOf returns the worker of the activity that ctx belongs to, or nil.
func WorkerOf(ctx context.Context) *Worker {
	w, _ := ctx.Value(workerKey{}).(*Worker)
	return w
}

// Slot returns the slot of a new attempt from a task queue. Activities in sessions have other queues than the
// worker, and the SDK gives them other slots. w may be nil.
func (w *Worker) Slot(queue string) Slot {
	if w == nil || queue != w.queue {
		return Slot{}
	}
	return Slot{slots: w.slots}
}
