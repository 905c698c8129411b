package notifier

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/compozy/temporal-redis/internal/keys"
)

// maxFieldBytes is the largest size of each text field of an event except the workflow id.
const maxFieldBytes = 1024

// check validates an event before it is published. maxData is the largest size of Data in bytes.
// The error names the field and wraps ErrInvalidEvent.
func (e *Event) check(maxData int) error {
	if err := keys.Check("workflow_id", e.WorkflowID); err != nil {
		return fmt.Errorf("notifier: publish: %w: %w", ErrInvalidEvent, err)
	}
	if err := e.checkFields(); err != nil {
		return err
	}
	if err := e.checkState(); err != nil {
		return err
	}
	if len(e.Data) > maxData {
		return invalidEvent("data is %d bytes long, more than the %d of MaxDataBytes; "+
			"raise that (in worker.Options.Events, or in PublisherOptions), or publish a reference to it", len(e.Data), maxData)
	}
	if e.Data != nil && !json.Valid(e.Data) {
		return invalidEvent("data is not valid JSON; encode it with encoding/json")
	}
	return nil
}

// checkFields validates the texts and the times.
func (e *Event) checkFields() error {
	var wait Wait
	if e.Wait != nil {
		wait = *e.Wait
	}
	return cmp.Or(
		checkText("run_id", e.RunID),
		checkText("workflow_type", e.WorkflowType),
		checkText("parent_id", e.ParentID),
		checkText("task_id", e.TaskID),
		checkText("activity_id", e.ActivityID),
		checkText("activity_type", e.ActivityType),
		checkText("task_queue", e.TaskQueue),
		checkText("reason", e.Reason),
		checkText("traceparent", e.Traceparent),
		checkText("wait.lock", wait.Lock),
		checkText("wait.task_id", wait.Task),
		checkText("wait.workflow_id", wait.WorkflowID),
		checkTime("time", e.Time),
		checkTime("started", e.Started),
		checkTime("next_attempt", e.NextAttempt),
		checkTime("wait.since", wait.Since),
		checkTime("wait.grants_at", wait.GrantsAt),
	)
}

func checkText(name, text string) error {
	if len(text) > maxFieldBytes {
		return invalidEvent("%s is %d bytes long; use at most %d", name, len(text), maxFieldBytes)
	}
	if !utf8.ValidString(text) {
		return invalidEvent("%s is not valid UTF-8", name)
	}
	return nil
}

// checkTime rejects what JSON cannot hold.
func checkTime(name string, at time.Time) error {
	if year := at.Year(); year < 0 || year > 9999 {
		return invalidEvent("%s has the year %d; use 0 to 9999", name, year)
	}
	return nil
}

func (e *Event) checkState() error {
	isStatus := e.Kind == KindStatus || e.Kind == ""
	switch {
	case !isStatus && e.Kind != KindProgress && e.Kind != KindGap:
		return invalidEvent("kind is %.32q; use %q, %q or %q", string(e.Kind), KindStatus, KindProgress, KindGap)
	case isStatus && e.Status == "":
		return invalidEvent("status is empty; an event of kind %q needs one", KindStatus)
	case e.Status != "" && !e.Status.Valid():
		return invalidEvent("status is %.32q; use one of the Status constants", string(e.Status))
	case e.Attempt < 0:
		return invalidEvent("attempt is %d; use 0 (unknown) or more", e.Attempt)
	case e.Call < 0:
		return invalidEvent("call is %d; use 0 (unknown) or more", e.Call)
	}
	return nil
}

func invalidEvent(format string, args ...any) error {
	return fmt.Errorf("notifier: publish: %w: "+format, append([]any{ErrInvalidEvent}, args...)...)
}
