package accounts

import (
	"runtime/debug"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

func TestMain(m *testing.M) {
	// The simulations allocate much and keep little. By default, collecting their garbage takes a third of the time.
	debug.SetGCPercent(800)
	seed.Rapid()
	leak.Main(m)
}
