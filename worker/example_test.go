package worker_test

import (
	"context"
	"log"

	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/worker"
)

// A worker with the plugin. The example has no output, since it needs a Temporal server.
func Example() {
	plugin, err := worker.NewPlugin(worker.Options{}) // reads REDIS_URL
	check(err)
	c, err := client.Dial(client.Options{Plugins: []client.Plugin{plugin}}) // its workers get the plugin too
	check(err)
	w := sdkworker.New(c, "compozy", sdkworker.Options{}) // register your workflows and activities with it
	check(w.Run(sdkworker.InterruptCh()))
	check(plugin.Close(context.Background()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
