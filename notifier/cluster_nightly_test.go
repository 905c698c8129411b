//go:build integration && nightly

package notifier

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// The master that fails also has the index. No replica takes its place during the test.
func TestNotifier_serves_the_other_masters_of_a_cluster_while_one_is_away(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*redistest.Server) error{
		"killed": func(s *redistest.Server) error {
			s.Kill()
			return nil
		},
		"hanging": (*redistest.Server).Pause,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := redistest.StartCluster(t)
			for _, node := range cluster.Nodes() {
				if err := node.ControlClient(t).ConfigSet(t.Context(), "cluster-node-timeout", "600000").Err(); err != nil {
					t.Fatal(err)
				}
			}
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{cluster.Nodes()[0].Addr()}, ContextTimeoutEnabled: true})
			t.Cleanup(func() { _ = client.Close() })
			p := openPublisher(t, client, PublisherOptions{Timeout: 3 * time.Second, DrainTimeout: time.Millisecond})
			h := openHub(t, client, SubscriberOptions{Timeout: 3 * time.Second})
			failing := masterOfKey(t, cluster, h.log.space.Active())
			var stuck []string
			served := make(map[string]*Subscription)
			for i := range 60 {
				id := fmt.Sprint("w", i)
				s := mustSubscribe(t, h, id)
				if masterOfKey(t, cluster, eventKeys(t, id).Log) == failing {
					stuck = append(stuck, id)
				} else {
					served[id] = s
				}
			}

			if err := fault(failing); err != nil {
				t.Fatal(err)
			}
			for round := range 3 {
				task := fmt.Sprint(round)
				for _, id := range stuck {
					mustPublish(t, p, status(id, task, 1, StatusRunning))
				}
				for id := range served {
					mustPublish(t, p, status(id, task, 1, StatusRunning))
				}
				for _, s := range served {
					expect(t, receive(t, s, 1), []string{task + " RUNNING"})
				}
			}
			failing.Kill() // so that nothing waits for it at the end
		})
	}
}

func masterOfKey(t *testing.T, cluster *redistest.Cluster, key string) *redistest.Server {
	t.Helper()
	slot, err := cluster.Slot(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	master, _, err := cluster.Owner(t.Context(), slot)
	if err != nil {
		t.Fatal(err)
	}
	return master
}
