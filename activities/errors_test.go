package activities_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/activities"
)

func TestMisuse_is_explained_once(t *testing.T) {
	t.Parallel()
	_, err := activities.Fence(t.Context())
	if !errors.Is(err, activities.ErrNoPlugin) || strings.Count(err.Error(), activities.ErrNoPlugin.Error()) != 1 {
		t.Errorf("got %v; want ErrNoPlugin, with its text once", err)
	}
}
