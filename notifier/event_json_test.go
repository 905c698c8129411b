package notifier

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func fullEntry() *entry {
	return &entry{
		Kind: KindStatus, WorkflowID: "order-1", RunID: "0190-run", WorkflowType: "Order", Started: time.Date(2026, 11, 23, 4, 0, 0, 0, time.UTC),
		TaskID: "charge", Call: 3, ActivityID: "7",
		ActivityType: "Charge", Attempt: 2, Try: 1, Status: StatusWaiting, Previous: StatusFailed, Reason: "lock <held> & \"queued\"",
		Final: true, Time: time.Date(2026, 11, 23, 4, 5, 6, 789000, time.UTC),
		Traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", Data: json.RawMessage(`{"done":40}`),
		Source: "SOURCE", Number: 42,
	}
}

// Other programs read this JSON. New versions may add fields, but not change any.
func TestEntry_keeps_its_JSON_form(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		entry *entry
		want  string
	}{
		"all fields": {fullEntry(), `{"kind":"status","workflow_id":"order-1","run_id":"0190-run","workflow_type":"Order",` +
			`"started":"2026-11-23T04:00:00Z","task_id":"charge","call":3,` +
			`"activity_id":"7","activity_type":"Charge","attempt":2,"try":1,"status":"WAITING","previous_status":"FAILED",` +
			`"reason":"lock <held> & \"queued\"","final":true,"time":"2026-11-23T04:05:06.000789Z",` +
			`"traceparent":"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01","data":{"done":40},"source":"SOURCE","number":42}`},
		"a wait": {
			&entry{Kind: KindStatus, WorkflowID: "w", ParentID: "p", Time: time.Unix(0, 0).UTC(), Wait: &Wait{
				Lock: "l", Places: 2, Task: "t", WorkflowID: "h", Since: time.Unix(1, 0).UTC(), GrantsAt: time.Unix(2, 0).UTC(),
			}},
			`{"kind":"status","workflow_id":"w","parent_id":"p","wait":{"lock":"l","places":2,"task_id":"t","workflow_id":"h",` +
				`"since":"1970-01-01T00:00:01Z","grants_at":"1970-01-01T00:00:02Z"},"time":"1970-01-01T00:00:00Z"}`,
		},
		"few fields": {
			&entry{Kind: KindProgress, WorkflowID: "w", Time: time.Unix(0, 0).UTC()},
			`{"kind":"progress","workflow_id":"w","time":"1970-01-01T00:00:00Z"}`,
		},
		"fields that subscribers set": {
			&entry{Epoch: "17-x", ID: 18, Kind: KindGap, WorkflowID: "w", Reason: GapTrimmed, Snapshot: true, Time: time.Unix(0, 0).UTC()},
			`{"epoch":"17-x","id":18,"kind":"gap","workflow_id":"w","reason":"log trimmed","snapshot":true,"time":"1970-01-01T00:00:00Z"}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := test.entry.encode(); got != test.want {
				t.Errorf("got  %s\nwant %s", got, test.want)
			}
		})
	}
}

func TestDecode_clears_the_fields_that_subscribers_set(t *testing.T) {
	t.Parallel()
	got, err := decode(`{"epoch":"forged","id":9,"snapshot":true,"kind":"status","time":"2026-11-23T05:00:00+01:00","later_field":1}`)
	if err != nil {
		t.Fatal(err)
	}
	if got.Epoch != "" || got.ID != 0 || got.Snapshot || got.Time.Location() != time.UTC || got.Time.Hour() != 4 {
		t.Errorf("got %+v; want no epoch, id and snapshot, and the time in UTC", got)
	}
	if _, err := decode("not ours"); err == nil || !strings.Contains(err.Error(), "decode event") {
		t.Errorf("got %v; want a decoding error", err)
	}
}
