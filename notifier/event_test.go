package notifier

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
)

// The test finds the fields by reflection, so it also covers those that are added later.
func TestEvent_has_a_bound_for_every_text_and_time(t *testing.T) {
	t.Parallel()
	const maxData = 1000
	long := `"` + strings.Repeat("x", 100_000) + `"`
	ev := Event{WorkflowID: "w", Status: StatusRunning}
	var tryField func(name string, field reflect.Value)
	tryField = func(name string, field reflect.Value) {
		defer field.Set(reflect.ValueOf(field.Interface()))
		switch {
		case field.Kind() == reflect.Bool, field.CanInt():
			return
		case field.Kind() == reflect.Pointer:
			field.Set(reflect.New(field.Type().Elem()))
			tryField(name, field.Elem())
			return
		case field.Type() == reflect.TypeFor[time.Time]():
			field.Set(reflect.ValueOf(time.Now().AddDate(10_000, 0, 0)))
		case field.Kind() == reflect.Struct:
			for inner, value := range field.Fields() {
				tryField(name+"."+inner.Name, value)
			}
			return
		default:
			field.Set(reflect.ValueOf(long).Convert(field.Type())) // panics for a type that needs a case of its own
		}
		isRejected := errors.Is(ev.check(maxData), ErrInvalidEvent)
		stored := (&entry{Event: normalize(ev)}).encode()
		if !isRejected && (stored == "" || len(stored) > len(long)) {
			t.Errorf("%s has no bound; add it to checkFields", name)
		}
	}
	tryField("Event", reflect.ValueOf(&ev).Elem())
	if err := ev.check(maxData); err != nil {
		t.Errorf("the event is rejected even without a long text: %v", err)
	}
}

// The test finds the fields by reflection, so it also covers those that are added later.
func TestDetached_shares_no_memory_with_the_event(t *testing.T) {
	t.Parallel()
	var ev Event
	var fill func(field reflect.Value)
	fill = func(field reflect.Value) {
		switch {
		case field.Kind() == reflect.Bool, field.CanInt(), field.Type() == reflect.TypeFor[time.Time]():
		case field.Kind() == reflect.Pointer:
			field.Set(reflect.New(field.Type().Elem()))
			fill(field.Elem())
		case field.Kind() == reflect.Struct:
			for _, inner := range field.Fields() {
				fill(inner)
			}
		default:
			field.Set(reflect.ValueOf("text").Convert(field.Type())) // panics for a type that needs a case of its own
		}
	}
	var compare func(name string, original, copied reflect.Value)
	compare = func(name string, original, copied reflect.Value) {
		kind := original.Kind()
		refersToMemory := kind == reflect.String || kind == reflect.Slice || kind == reflect.Pointer
		if refersToMemory && original.UnsafePointer() == copied.UnsafePointer() {
			t.Errorf("%s is shared; copy it in detached or unshared", name)
		}
		original, copied = reflect.Indirect(original), reflect.Indirect(copied)
		if original.Kind() == reflect.Struct && original.Type() != reflect.TypeFor[time.Time]() {
			for field, value := range original.Fields() {
				compare(name+"."+field.Name, value, copied.FieldByIndex(field.Index))
			}
		}
	}

	fill(reflect.ValueOf(&ev).Elem())
	copied := detached(ev)
	compare("Event", reflect.ValueOf(ev), reflect.ValueOf(copied))
	if !reflect.DeepEqual(copied, ev) {
		t.Errorf("got %+v; want %+v", copied, ev)
	}
}

func TestEvent_TaskKey(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		event    Event
		want     string
		workflow bool
	}{
		"is the run for the workflow itself":       {Event{RunID: "r"}, "r/", true},
		"is the call where it is known":            {Event{RunID: "r", TaskID: "t", ActivityID: "7", Call: 3}, "r/#3", false},
		"is the activity id without a call":        {Event{RunID: "r", TaskID: "t", ActivityID: "7"}, "r/7", false},
		"is the task id when nothing else is left": {Event{RunID: "r", TaskID: "t"}, "r/t", false},
	} {
		if key, workflow := test.event.TaskKey(), test.event.OfWorkflow(); key != test.want || workflow != test.workflow {
			t.Errorf("%s: got %q, of the workflow: %v; want %q, %v", name, key, workflow, test.want, test.workflow)
		}
	}
}

func TestEvent_Supersedes(t *testing.T) {
	t.Parallel()
	state := func(attempt int32, s Status) Event { return Event{RunID: "r", Call: 1, Attempt: attempt, Status: s} }
	final := func(s Status) Event { return Event{RunID: "r", Call: 1, Status: s, Final: true} }
	for name, test := range map[string]struct {
		prev, ev Event
		want     bool
	}{
		"the first attempt follows pending":         {state(0, StatusPending), state(1, StatusRunning), true},
		"a late pending does not follow running":    {state(1, StatusRunning), state(0, StatusPending), false},
		"running follows waiting":                   {state(1, StatusWaiting), state(1, StatusRunning), true},
		"running follows a pause of the attempt":    {state(1, StatusPaused), state(1, StatusRunning), true},
		"a pause follows running":                   {state(1, StatusRunning), state(1, StatusPaused), true},
		"an end follows running":                    {state(1, StatusRunning), state(1, StatusFailed), true},
		"running does not follow the attempt's end": {state(1, StatusFailed), state(1, StatusRunning), false},
		"the next attempt follows a failure":        {state(1, StatusFailed), state(2, StatusRunning), true},
		"an old end does not follow a new attempt":  {state(2, StatusRunning), state(1, StatusSuccess), false},
		"the later of two ends counts":              {state(1, StatusFailed), state(1, StatusTimedOut), true},
		"a final status follows any attempt":        {state(2_000_000_000, StatusSuccess), final(StatusSuccess), true},
		"no attempt follows a final status":         {final(StatusTimedOut), state(2_000_000_000, StatusSuccess), false},
		"another task does not count":               {state(1, StatusRunning), Event{RunID: "r", Call: 2, Attempt: 2, Status: StatusRunning}, false},
		"another run does not count":                {state(1, StatusRunning), Event{RunID: "s", Call: 1, Attempt: 2, Status: StatusRunning}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := test.ev.Supersedes(test.prev); got != test.want {
				t.Errorf("got %v; want %v", got, test.want)
			}
		})
	}
}

func TestScore_is_exact_as_a_float64(t *testing.T) {
	t.Parallel()
	for _, attempt := range []int32{0, 1, 2, 1<<31 - 1} {
		for _, final := range []bool{false, true} {
			s := scoreOf(&Event{Attempt: attempt, Status: StatusSuccess, Final: final})
			if int64(float64(s)) != s {
				t.Errorf("attempt %d, final %v: got score %d, which is %f as a float64", attempt, final, s, float64(s))
			}
		}
	}
}
