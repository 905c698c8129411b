package view

import (
	"cmp"
	"strconv"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/notifier"
)

// parseEvents parses a list of "run task STATUS flags". The task "-" is the workflow, and the run "-" is none.
func parseEvents(list string) (events []notifier.Event) {
	for text := range strings.SplitSeq(list, ", ") {
		words := strings.Fields(text)
		ev := notifier.Event{Kind: notifier.KindStatus, RunID: strings.Trim(words[0], "-"), TaskID: strings.Trim(words[1], "-"), Status: notifier.Status(words[2])}
		if words[2] == "progress" {
			ev.Kind, ev.Status = notifier.KindProgress, notifier.StatusRunning
		}
		if ev.TaskID != "" {
			ev.Call = int64(ev.TaskID[0])
		}
		for _, flag := range words[3:] {
			ev.Final = ev.Final || flag == "final"
			ev.EarlierRun = ev.EarlierRun || flag == "earlier"
			if flag == "round1" {
				ev.Round = 1
			}
			if call, err := strconv.ParseInt(flag, 10, 64); err == nil {
				ev.Call = call
			}
		}
		events = append(events, ev)
	}
	return events
}

func TestFeed_leaves_its_reader_with_the_outcome_of_each_task(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		keepsAll                      bool
		past, maybePast, events, want string
	}{
		"open tasks": {
			events: "1 fetch RUNNING, 1 store FAILED, 1 mail SUCCESS final, 1 - FAILED final",
			want:   "fetch RUNNING, store FAILED, mail SUCCESS!, fetch CANCELED!, store FAILED!, - FAILED!",
		},
		"only progress":                   {events: "1 fetch progress, 1 - FAILED final", want: "fetch RUNNING, fetch CANCELED!, - FAILED!"},
		"a termination without a run id":  {events: "1 fetch WAITING, - - FAILED final", want: "fetch WAITING, fetch CANCELED!, - FAILED!"},
		"a task without a run id":         {events: "- fetch RUNNING, 1 - FAILED final", want: "fetch RUNNING, fetch CANCELED!, - FAILED!"},
		"a stream that resumes":           {past: "1 fetch RUNNING", events: "1 - FAILED final", want: "fetch CANCELED!, - FAILED!"},
		"it resumes in an earlier run":    {past: "1 fetch RUNNING earlier", events: "2 - SUCCESS final", want: "fetch UNKNOWN!, - SUCCESS!"},
		"it resumes after an earlier run": {past: "1 fetch RUNNING earlier, 2 - RUNNING", events: "2 - SUCCESS final", want: "- SUCCESS!"},
		"it resumes in an earlier run, in the second call of a task": {
			past:   "1 fetch SUCCESS final earlier 1, 1 fetch RUNNING earlier 2",
			events: "1 fetch SUCCESS final earlier 2, 2 - SUCCESS final",
			want:   "fetch SUCCESS!, - SUCCESS!",
		},
		"it resumes after a gap": {
			maybePast: "1 store SUCCESS final, 1 store RUNNING, 1 fetch RUNNING, 1 fetch SUCCESS final",
			events:    "1 fetch RUNNING, 1 fetch SUCCESS final, 1 fetch RUNNING, 1 - SUCCESS final",
			want:      "fetch RUNNING, fetch SUCCESS!, store SUCCESS!, - SUCCESS!",
		},
		"it resumes after a gap, and a call has outlived the workflow": {
			maybePast: "1 mail FAILED final round1 1, 1 mail SUCCESS earlier 2",
			events:    "1 mail FAILED final round1 1, 1 - FAILED final",
			want:      "mail FAILED!, mail SUCCESS!, mail FAILED!, - FAILED!",
		},
		"it resumes after a result": {
			past: "1 fetch SUCCESS final", maybePast: "1 fetch SUCCESS final", events: "1 - SUCCESS final", want: "- SUCCESS!",
		},
		"events after the end": {
			events: "1 - FAILED final, 1 fetch RUNNING, 1 fetch progress, 1 - RUNNING, 1 fetch SUCCESS final, 2 fetch RUNNING",
			want:   "- FAILED!, fetch CANCELED!, fetch SUCCESS!, fetch RUNNING",
		},
		"a worker's events after the result": {events: "1 fetch SUCCESS final, 1 fetch RUNNING, 1 fetch progress", want: "fetch SUCCESS!"},
		"PENDING after RUNNING": {
			events: "1 - RUNNING, 1 - PENDING, 1 fetch RUNNING, 1 fetch PENDING, 1 own RUNNING 0, 1 own PENDING 0",
			want:   "- RUNNING, fetch RUNNING, own RUNNING",
		},
		"a program's own task starts again": {events: "1 own SUCCESS final 0, 1 own RUNNING 0", want: "own SUCCESS!, own RUNNING"},
		"a result that arrives after continue-as-new": {
			events: "1 fetch RUNNING, 2 - RUNNING, 1 fetch SUCCESS final earlier, 2 - SUCCESS final",
			want:   "fetch RUNNING, - RUNNING, fetch SUCCESS!, - SUCCESS!",
		},
		"a result of an earlier run that never arrives": {
			events: "1 fetch RUNNING, 2 - RUNNING, 3 - SUCCESS final",
			want:   "fetch RUNNING, - RUNNING, fetch UNKNOWN!, - SUCCESS!",
		},
		"the new run has tasks of the same names": {
			events: "1 fetch RUNNING, 1 store RUNNING, 2 fetch SUCCESS final, 2 store SUCCESS final, 1 fetch FAILED final earlier, 2 - SUCCESS final",
			want:   "fetch RUNNING, store RUNNING, fetch SUCCESS!, store SUCCESS!, - SUCCESS!",
		},
		"other events of an earlier run": {
			events: "1 fetch RUNNING, 2 - RUNNING, 1 fetch WAITING earlier, 1 other SUCCESS final earlier, 1 - FAILED final earlier",
			want:   "fetch RUNNING, - RUNNING",
		},
		"a call runs while another is in the task queue": {
			events: "1 mail PENDING round1 2, 1 mail RUNNING 1, 1 mail SUCCESS 1",
			want:   "mail PENDING, mail RUNNING, mail SUCCESS, mail PENDING",
		},
		"an event of a call without its name": {
			events: "1 mail RUNNING 1, 1 - SUCCESS final 1, 1 mail SUCCESS final 2, 1 - SUCCESS final",
			want:   "mail RUNNING, - SUCCESS!, mail SUCCESS!, - SUCCESS!",
		},
		"overlapping calls": {
			events: "1 mail FAILED final round1 1, 1 mail RUNNING 2, 1 - SUCCESS final",
			want:   "mail FAILED!, mail RUNNING, mail FAILED!, mail CANCELED!, mail FAILED!, - SUCCESS!",
		},
		"an overlapping call that succeeds before the end, without a result": {
			events: "1 mail FAILED final round1 1, 1 mail SUCCESS 2, 1 - FAILED final",
			want:   "mail FAILED!, mail SUCCESS, mail FAILED!, mail SUCCESS!, mail FAILED!, - FAILED!",
		},
		"an overlapping call that succeeds after the end": {
			events: "1 mail FAILED final round1 1, 1 - FAILED final, 1 mail SUCCESS 2",
			want:   "mail FAILED!, - FAILED!, mail SUCCESS!, mail FAILED!",
		},
		"overlapping calls, for a reader that wants all events": {
			keepsAll: true,
			events:   "1 mail FAILED final round1 1, 1 mail SUCCESS final round1 2, 1 - FAILED final",
			want:     "mail FAILED!, mail SUCCESS!, mail FAILED!, - FAILED!",
		},
		"a reader that wants all events": {
			keepsAll: true,
			events:   "0 - FAILED final earlier, 1 fetch SUCCESS final, 1 fetch RUNNING, 1 - SUCCESS final, 1 store RUNNING",
			want:     "- FAILED!, fetch SUCCESS!, fetch RUNNING, fetch SUCCESS!, - SUCCESS!, store RUNNING, store CANCELED!",
		},
	} {
		feed := Feed{KeepsAll: test.keepsAll}
		if test.past != "" {
			feed.Resume(parseEvents(test.past))
		}
		if test.maybePast != "" {
			feed.AssumeOpen(parseEvents(test.maybePast))
		}
		var got []string
		for _, in := range parseEvents(test.events) {
			for _, ev := range feed.Add(in) {
				got = append(got, cmp.Or(ev.TaskID, "-")+" "+string(ev.Status)+map[bool]string{true: "!"}[ev.Final])
			}
		}
		if got := strings.Join(got, ", "); got != test.want {
			t.Errorf("%s:\ngot  %s\nwant %s", name, got, test.want)
		}
	}
}
