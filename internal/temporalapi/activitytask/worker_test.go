package activitytask

import (
	"testing"

	"go.temporal.io/sdk/worker"
)

func TestEnsureTuner_keeps_each_number_of_slots(t *testing.T) {
	t.Parallel()
	o := worker.Options{
		MaxConcurrentWorkflowTaskExecutionSize: 2, MaxConcurrentActivityExecutionSize: 3,
		MaxConcurrentLocalActivityExecutionSize: 4, MaxConcurrentNexusTaskExecutionSize: 5,
	}
	if err := EnsureTuner(&o); err != nil {
		t.Fatal(err)
	}
	got := [...]int{
		o.Tuner.GetWorkflowTaskSlotSupplier().MaxSlots(), o.Tuner.GetActivityTaskSlotSupplier().MaxSlots(),
		o.Tuner.GetLocalActivitySlotSupplier().MaxSlots(), o.Tuner.GetNexusSlotSupplier().MaxSlots(),
	}
	if want := [...]int{2, 3, 4, 5}; got != want {
		t.Errorf("got %v slots for workflows, activities, local activities and Nexus; want %v", got, want)
	}
}
