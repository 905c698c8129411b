package locking

import (
	"fmt"
	"os"
	"testing"

	"github.com/redis/go-redis/v9/logging"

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
	logging.Disable() // go-redis logs each dial to a stopped master, which would bury the cause of a failure
	leak.Main(m)
}
