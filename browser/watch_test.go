package browser

import (
	"os"
	"strings"
	"testing"

	"github.com/dop251/goja"
)

// These tests run the manual's function watch in an interpreter, so they need no browser.

// play passes events to watch, and then fires its timers. It returns what watch has passed on, as "task STATUS". An
// event is written as "run task STATUS flags", with the task "-" for the workflow, and the run "-" for none.
// A flag such as reason=lock has a value, and an event's reason and time follow its status in the result.
const play = `
let source;
const timers = [];
const setTimeout = (f) => timers.push(f);
class EventSource {
  constructor() { source = this; }
  close() { this.isClosed = true; }
}
function play(lines) {
  const got = [];
  watch("id", (event) => {
    got.push([event.task_id ?? "-", event.status ?? event.kind, event.reason, event.time].filter(Boolean).join(" "));
    Object.assign(event, { status: "translated", final: false }); // the event belongs to the caller
  });
  for (const line of lines) {
    const [run, task, status, ...flags] = line.split(" ");
    const event = status === "progress" ? { kind: status } : { kind: "status", status };
    if (run !== "-") event.run_id = run;
    if (task !== "-") Object.assign(event, { task_id: task, call: 1 });
    for (const [name, value] of flags.map((flag) => flag.split("="))) event[name] = value ?? true;
    if (!source.isClosed) source.onmessage({ data: JSON.stringify(event) });
  }
  timers.forEach((f) => f());
  return got.join(", ");
}
`

func TestWatch_reports_the_outcome_of_each_task(t *testing.T) {
	t.Parallel()
	script, err := os.ReadFile("../examples/service/watch.js")
	if err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct{ events, want string }{
		"a result that arrives after continue-as-new": {
			events: "1 fetch RUNNING, 2 store RUNNING, 1 fetch SUCCESS final earlier_run, 2 store SUCCESS final, 2 - SUCCESS final",
			want:   "fetch RUNNING, store RUNNING, fetch SUCCESS, store SUCCESS, - SUCCESS",
		},
		"a result of an earlier run that never arrives": {
			events: "1 fetch RUNNING, 2 - RUNNING, 2 - SUCCESS final",
			want:   "fetch RUNNING, - RUNNING, fetch UNKNOWN, - SUCCESS",
		},
		"an open task of the last run": {
			events: "1 fetch RUNNING time=10:00, 1 fetch progress, 1 - FAILED final time=10:05",
			want:   "fetch RUNNING 10:00, fetch progress, fetch CANCELED 10:05, - FAILED 10:05",
		},
		"a termination without a run id": {
			events: "1 fetch WAITING reason=lock, - - FAILED final reason=terminated",
			want:   "fetch WAITING lock, fetch CANCELED terminated, - FAILED terminated",
		},
		"the termination of an earlier run, without a run id": {
			events: "2 - RUNNING, - - FAILED final earlier_run, 2 - SUCCESS final",
			want:   "- RUNNING, - SUCCESS",
		},
		"a task without a run id": {
			events: "- fetch RUNNING, 1 - FAILED final",
			want:   "fetch RUNNING, fetch CANCELED, - FAILED",
		},
		"the new run has a task of the same name": {
			events: "1 fetch RUNNING, 2 fetch RUNNING, 1 fetch FAILED final earlier_run, 2 fetch SUCCESS final, 2 - SUCCESS final",
			want:   "fetch RUNNING, fetch RUNNING, fetch SUCCESS, - SUCCESS",
		},
		"other events of an earlier run": {
			events: "1 fetch RUNNING, 2 - RUNNING, 1 fetch WAITING earlier_run, 1 other SUCCESS final earlier_run, 1 - FAILED final earlier_run",
			want:   "fetch RUNNING, - RUNNING",
		},
		"a worker's events after the result": {
			events: "1 fetch SUCCESS final, 1 fetch RUNNING, 1 fetch progress, 1 - SUCCESS final",
			want:   "fetch SUCCESS, - SUCCESS",
		},
		"PENDING after RUNNING": {
			events: "1 - RUNNING, 1 - PENDING, 1 fetch RUNNING, 1 fetch PENDING, 1 fetch PENDING attempt",
			want:   "- RUNNING, fetch RUNNING, fetch PENDING",
		},
		"results after the end from a status source": {
			events: "1 fetch RUNNING, 1 - FAILED final origin, 1 - FAILED final, 2 store RUNNING, 1 fetch SUCCESS final origin",
			want:   "fetch RUNNING, fetch SUCCESS, - FAILED",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			js := goja.New()
			if err := js.Set("events", strings.Split(test.events, ", ")); err != nil {
				t.Fatal(err)
			}
			got, err := js.RunString(string(script) + play + "play(events)")
			if err != nil {
				t.Fatal(err)
			}
			if got.String() != test.want {
				t.Errorf("got  %s\nwant %s", got, test.want)
			}
		})
	}
}
