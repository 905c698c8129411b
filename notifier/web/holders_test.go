package web

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/compozy/temporal-redis/notifier"
)

func TestEachHolder_in_a_stream_is_shown_only_to_who_may_read_it(t *testing.T) {
	t.Parallel()
	options := Options{Authorize: func(_ *http.Request, workflowID string) error {
		if workflowID != "own" {
			return errors.New("of another tenant")
		}
		return nil
	}}.withDefaults()
	mayRead := newPermissions(&options, httptest.NewRequest(http.MethodGet, "/events", nil)).allows
	for _, holder := range []string{"own", "foreign", "foreign", "own"} {
		got := waitForPrograms(&notifier.Wait{WorkflowID: holder, Task: "charge"}, mayRead)
		if isShown := holder == "own"; (got.WorkflowID != "") != isShown || (got.Task != "") != isShown {
			t.Errorf("got %+v for the holder %q; want its id and task to be shown: %t", got, holder, isShown)
		}
	}
}
