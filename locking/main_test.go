package locking

import (
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/compozy/temporal-redis/internal/testinfra/leak"
)

func TestMain(m *testing.M) {
	if config := os.Getenv(processVariable); config != "" { // a process that a stress test started
		if err := runProcess(config, os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	goleak.VerifyTestMain(m, leak.DeadDial())
}
