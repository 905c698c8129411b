package compozy_test

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

var must = testinfra.Must

// wantErrorText fails the test unless err has exactly this text.
func wantErrorText(t testing.TB, err error, want string) {
	t.Helper()
	if err == nil || err.Error() != want {
		t.Errorf("got the error %v; want %q", err, want)
	}
}
