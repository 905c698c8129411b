// Command holdworker runs the scripts of package holdscript until standard input ends. The tests build it with the
// releases from 0.6.0 on.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"time"

	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/worker"
)

func main() {
	plugin, err := worker.NewPlugin(worker.Options{})
	check(err)
	quiet := sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler))
	c, err := client.Dial(client.Options{HostPort: os.Getenv("TEMPORAL_ADDRESS"), Logger: quiet, Plugins: []client.Plugin{plugin}})
	check(err)
	defer c.Close()

	sdkworker.SetStickyWorkflowCacheSize(0) // so that any worker may get the next task
	w := sdkworker.New(c, os.Args[1], sdkworker.Options{
		DeadlockDetectionTimeout: 10 * time.Second, MaxHeartbeatThrottleInterval: holdscript.HeartbeatEvery,
		Interceptors: holdscript.Interceptors,
	})
	holdscript.Register(w, new(holdscript.Worker))
	check(w.Start())
	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin)
	w.Stop()
	check(plugin.Close(context.Background()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
