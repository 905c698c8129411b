package notifier_test

import (
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

func ExampleWorkflow() {
	start := time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)
	events := []notifier.Event{ // as from hub.Subscribe(ctx, "order-17", notifier.After("", 0))
		{TaskID: "summarize", Attempt: 1, Status: notifier.StatusRunning, Time: start},
		{TaskID: "summarize", Attempt: 1, Status: notifier.StatusFailed, Reason: "context_length_exceeded", Time: start.Add(30 * time.Second)},
		{TaskID: "summarize", Attempt: 2, Status: notifier.StatusSuccess, Time: start.Add(40 * time.Second)},
	}
	var workflow notifier.Workflow
	for _, event := range events {
		workflow.Apply(event)
	}
	for _, task := range workflow.Tasks {
		fmt.Println(task.Name, task.Status)
		for _, attempt := range task.EarlierFailures() {
			fmt.Println(attempt.Describe())
		}
	}
	// Output:
	// summarize SUCCESS
	// attempt 1 failed after 30s: context_length_exceeded
}
