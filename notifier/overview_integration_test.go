//go:build integration

package notifier

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestOverview_on_a_cluster(t *testing.T) {
	t.Parallel()
	addr := redistest.SharedCluster(t).Nodes()[0].Addr()
	for name, sharded := range map[string]bool{"sharded": true, "not sharded": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, ContextTimeoutEnabled: true})
			t.Cleanup(func() { _ = client.Close() })
			space := rand.Text()
			options := SubscriberOptions{Namespace: space, ChannelPrefix: space, Sharded: sharded, CheckEvery: 50 * time.Millisecond}
			f := &overviewTest{
				t:         t,
				publisher: openPublisher(t, client, PublisherOptions{Namespace: space, ChannelPrefix: space, Sharded: sharded}),
				hub:       openHub(t, client, options),
			}
			o := f.open(OverviewOptions{})
			for _, ev := range []Event{begins, succeeds} {
				want := make(map[string]string)
				for i := range 20 { // on all masters
					id := fmt.Sprint("order-", i)
					f.publish(id, ev)
					want[id] = string(ev.Status) + " "
				}
				f.waitFor(o, want)
			}
		})
	}
}
