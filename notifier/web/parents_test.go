package web

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/notifier"
)

// unnamed returns an id as Temporal generates it for a child.
func unnamed(n int) string { return fmt.Sprint("0198c1de-7a3d-7e62-9c48-d2e6f1a7b305_", n) }

func childOf(parent string) notifier.Event {
	return notifier.Event{Status: notifier.StatusRunning, ParentID: parent, ParentRunID: unnamed(0)[:36]}
}

var onlyAcme = authorizeIf(func(id string) bool { return id == "" || strings.HasPrefix(id, "acme/") })

func TestUnnamedChild_belongs_to_its_nearest_named_ancestor(t *testing.T) {
	t.Parallel()
	f := start(t, Options{Authorize: onlyAcme})
	f.publish("acme/order", running)
	children := []struct {
		id, parent, parentRun string
		isAllowed             bool
	}{
		{id: unnamed(1), parent: "acme/order", isAllowed: true},
		{id: unnamed(2), parent: unnamed(1), isAllowed: true},
		{id: "bolt/delivery", parent: "acme/order"},
		{id: unnamed(3), parent: "bolt/delivery"},
		{id: unnamed(4)},
		{id: unnamed(7), parent: "acme/order", parentRun: unnamed(7)[:36], isAllowed: true},
		{id: unnamed(8), parent: "acme/order", parentRun: "another"}, // a name that only looks generated
		{id: unnamed(5), parent: unnamed(404)},
		{id: unnamed(6), parent: unnamed(6)},
	}
	for _, child := range children {
		f.publish(child.id, notifier.Event{Status: notifier.StatusRunning, ParentID: child.parent, ParentRunID: child.parentRun})
	}

	var list json.RawMessage
	f.get("/workflows", &list)
	for _, child := range children {
		if isListed := strings.Contains(string(list), child.id); isListed != child.isAllowed {
			t.Errorf("%+v: is listed: %t", child, isListed)
		}
		want := map[bool]int{true: http.StatusOK, false: http.StatusForbidden}[child.isAllowed]
		for _, path := range []string{"/workflow?id=", "/events?id="} {
			if got := f.statusOf(path + child.id); got != want {
				t.Errorf("%+v: got %d for %s; want %d", child, got, path, want)
			}
		}
	}
	f.openPage("workflow=acme/order").waitFor("child "+unnamed(1), "RUNNING")
}

func TestUnnamedChild_is_allowed_as_soon_as_its_parent_is_known(t *testing.T) {
	t.Parallel()
	f := start(t, Options{Authorize: onlyAcme})
	before := f.statusOf("/workflow?id=" + unnamed(1))
	f.publish(unnamed(1), childOf("acme/order"))
	after := f.statusOf("/workflow?id=" + unnamed(1))
	f.redis.Close()
	inOutage := f.statusOf("/events?id=" + unnamed(2))
	if before != http.StatusForbidden || after != http.StatusOK || inOutage != http.StatusServiceUnavailable {
		t.Errorf("got %d before the first event, %d after it, and %d without Redis; want 403, 200 and 503", before, after, inOutage)
	}
}

func TestList_reads_Redis_only_once_for_an_ancestor_that_it_lacks(t *testing.T) {
	t.Parallel()
	for _, failure := range []error{nil, notifier.ErrUnavailable} {
		reads := 0
		options := Options{Authorize: onlyAcme}.withDefaults()
		v := &visitor{handler: &handler{options: options}, permissions: newPermissions(&options, new(http.Request)), query: query{limit: defaultLimit}}
		v.permissions.parents.unlisted = &storedParents{states: func(context.Context, string) ([]notifier.Event, error) {
			reads++
			return nil, failure
		}}
		all := endedWorkflows(100)
		for i, w := range all {
			w.ID, w.ParentID = unnamed(i), []string{"bolt/order", "", unnamed(404)}[i%3]
		}
		v.allowedList(all)
		if reads != 1 {
			t.Errorf("with the error %v, got %d reads; want 1", failure, reads)
		}
	}
}

func TestHandler_names_a_parent_only_to_who_may_read_it(t *testing.T) {
	t.Parallel()
	for parent, isNamed := range map[string]bool{"acme/monthly": true, "staff/audit": false} {
		f := start(t, Options{Authorize: onlyAcme})
		f.publish("acme/export", childOf(parent))
		p := f.openPage("workflow=acme/export")
		p.waitFor("head", "RUNNING")
		responses := map[string]string{"/rows": fmt.Sprint(p.parts)}
		for _, path := range []string{"/workflows", "/workflow?id=acme/export"} {
			var response json.RawMessage
			f.get(path, &response)
			responses[path] = string(response)
		}
		events, err := f.client.Get(f.url + "/events?id=acme/export")
		if err != nil {
			t.Fatal(err)
		}
		for lines := bufio.NewScanner(events.Body); !strings.Contains(responses["/events"], "RUNNING") && lines.Scan(); {
			responses["/events"] += lines.Text()
		}
		events.Body.Close()
		for path, text := range responses {
			if strings.Contains(text, parent) != isNamed || !isNamed && strings.Contains(text, "parent_run_id") {
				t.Errorf("%s: got %s; want %s to be named: %t", path, text, parent, isNamed)
			}
		}
	}
}
