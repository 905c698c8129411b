package compozy_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, leak.DeadDial()) }

var must = testinfra.Must

// wantErrorText fails the test unless err has exactly this text.
func wantErrorText(t testing.TB, err error, want string) {
	t.Helper()
	if err == nil || err.Error() != want {
		t.Errorf("got the error %v; want %q", err, want)
	}
}
