package contract

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/compozy/temporal-redis/internal/testinfra/leak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, leak.DeadDial()) }
