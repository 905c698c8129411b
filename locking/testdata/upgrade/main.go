// Command upgrade locks the resource "r" on the masters that its arguments name, as each line of its input
// says. It replies with the fence, or with 0 and the error. The tests build it with released versions, so it
// uses only their API.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/locking"
)

func main() {
	var clients []redis.UniversalClient
	for _, addr := range os.Args[1:] {
		clients = append(clients, redis.NewClient(&redis.Options{Addr: addr, MaxRetries: -1}))
	}
	m, err := locking.NewQuorum(clients, locking.Options{Namespace: "temporal-redis", Quarantine: -1})
	if err != nil {
		panic(err)
	}
	var lease *locking.Lease
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		ctx := context.Background()
		switch lines.Text() {
		case "try":
			lease, err = m.Acquire(ctx, "r", locking.WithWait(0))
		case "acquire":
			lease, err = m.Acquire(ctx, "r", locking.WithWait(time.Minute))
		case "list": // replies with the fence of the only lock, if it can read its holder
			held, err := m.List(ctx)
			if err != nil || len(held) != 1 || held[0].Holder == "" {
				fmt.Println(0, held, err)
			} else {
				fmt.Println(held[0].Fence)
			}
			continue
		case "release":
			err = lease.Release(ctx)
		}
		if err != nil {
			fmt.Println(0, err)
		} else {
			fmt.Println(lease.Fence())
		}
	}
}
