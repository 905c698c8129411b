package redisdial_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

// closable is a client that only notes its Close.
type closable struct {
	redis.UniversalClient
	isClosed bool
}

func (c *closable) Close() error {
	c.isClosed = true
	return nil
}

func TestPerServer_closes_the_client_of_a_node_that_has_left(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		master := "old"
		cluster := redis.NewClusterClient(&redis.ClusterOptions{
			MaintNotificationsConfig: redisdial.NoMaintenance(), ClusterStateReloadInterval: time.Hour,
			ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
				return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: master}}}}, nil
			},
		})
		defer cluster.Close()
		var created []*closable
		clients := redisdial.NewPerServer(cluster, func(*redis.Client) redis.UniversalClient {
			created = append(created, new(closable))
			return created[len(created)-1]
		})
		for range 5 {
			_, err := clients.For(t.Context(), "key")
			testinfra.Must(t, err)
			master = "new"
			cluster.ReloadState(t.Context())
			synctest.Sleep(40 * time.Second)
		}
		if len(created) != 2 || !created[0].isClosed || created[1].isClosed {
			t.Fatalf("got %d clients; want a closed one for the old node, and an open one for the new node", len(created))
		}
		clients.Close()
		if _, err := clients.For(t.Context(), "key"); !errors.Is(err, redis.ErrClosed) || !created[1].isClosed {
			t.Errorf("got %v after Close; want ErrClosed, and no open client", err)
		}
	})
}
