package locks

import (
	"testing"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/locking"
)

func TestLockTable_fits_80_columns_and_escapes_names(t *testing.T) {
	t.Parallel()
	const name = "tenant/注文\x1b[2J/8d0f5c1e-6a52-4c0b-9d7e-3f1b2a4c5d6e"
	held := locking.Held{Resource: name, Holder: "worker\a/1", Owner: locking.Owner{WorkflowID: name}, Fence: 1795891200123456}
	clitest.WantFit(t, lockTable([]locking.Held{held}, "", cli.HelpWidth), "workflow "+cli.Quoted(name), "fence 1795891200123456")
}
