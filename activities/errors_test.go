package activities_test

import (
	"errors"
	"strings"
	"testing"

	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/activities"
)

func TestMisuse_is_explained_once(t *testing.T) {
	t.Parallel()
	_, err := activities.Fence(t.Context())
	if !errors.Is(err, activities.ErrNoPlugin) || strings.Count(err.Error(), activities.ErrNoPlugin.Error()) != 1 {
		t.Errorf("got %v; want ErrNoPlugin, with its text once", err)
	}
	converter := temporal.GetDefaultFailureConverter()
	failure := converter.ErrorToFailure(err)
	if !strings.Contains(failure.GetMessage(), activities.ErrNoPlugin.Error()) {
		t.Errorf("got the message %q; want the explanation there, for status events", failure.GetMessage())
	}
	if got := converter.FailureToError(failure); got.Error() != err.Error() {
		t.Errorf("a workflow gets %q; want %q", got, err)
	}
}
