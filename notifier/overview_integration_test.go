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

func TestOverview_on_a_cluster(tt *testing.T) {
	tt.Parallel()
	addr := redistest.SharedCluster(tt).Nodes()[0].Addr()
	for name, sharded := range map[string]bool{"sharded": true, "not sharded": false} {
		tt.Run(name, func(tt *testing.T) {
			tt.Parallel()
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, ContextTimeoutEnabled: true})
			tt.Cleanup(func() { _ = client.Close() })
			space := rand.Text()
			options := SubscriberOptions{Namespace: space, ChannelPrefix: space, Sharded: sharded, CheckEvery: 50 * time.Millisecond}
			t := &overviewTest{
				T:         tt,
				publisher: openPublisher(tt, client, PublisherOptions{Namespace: space, ChannelPrefix: space, Sharded: sharded}),
				hub:       openHub(tt, client, options),
			}
			o := t.open(OverviewOptions{})
			for _, ev := range []Event{begins, succeeds} {
				want := make(map[string]string)
				for i := range 20 { // on all masters
					id := fmt.Sprint("order-", i)
					t.publish(id, ev)
					want[id] = string(ev.Status) + " "
				}
				t.waitFor(o, want)
			}
		})
	}
}
