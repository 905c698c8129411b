//go:build integration

package notifier

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestLog_stays_whole_and_readable_while_its_slot_moves(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	cluster := redistest.StartCluster(t)
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{cluster.Nodes()[0].Addr()}, MaxRetryBackoff: -1, MinRetryBackoff: -1})
	t.Cleanup(func() { _ = client.Close() })
	p, h := openPublisher(t, client, PublisherOptions{}), openHub(t, client, SubscriberOptions{})
	want := publishRunning(t, p, 0, 10)
	must(t, p.Flush(ctx))
	master, err := client.MasterForKey(ctx, "workflow:w")
	must(t, err)
	slot, err := cluster.Slot(ctx, "workflow:w")
	must(t, err)
	migration, err := cluster.BeginMigration(ctx, slot)
	must(t, err)

	logs := masterLogs{log: p.sink.(*eventLog), master: master}
	neighbor := "n"
	for logs.log.master(neighbor) != master.Options().Addr {
		neighbor += "n"
	}
	_, err = p.Append(ctx, status(neighbor, "a", 1, StatusRunning))
	must(t, err)
	both, err := logs.Inspect(ctx, []string{"w", neighbor})
	must(t, err)
	if packed, err := logs.Pack(ctx, both); len(packed) != 1 || packed[0].WorkflowID != neighbor {
		t.Errorf("packed %v, %v; want only the log in the other slot", packed, err)
	}

	for moved := range eventKeys(t, "w").All() {
		if events, err := h.Read(ctx, "w", 0, 0); len(events) != 10 {
			t.Errorf("after %d keys have moved: got %d events, %v; want 10", moved, len(events), err)
		}
		_, err := migration.Move(ctx, 1)
		must(t, err)
		if moved == 0 {
			want = append(want, publishRunning(t, p, 10, 20)...) // they wait until one master has all keys
		}
	}
	must(t, migration.Finish(ctx))
	expect(t, receive(t, mustSubscribe(t, h, "w", FromStart()), len(want)), want)
}
