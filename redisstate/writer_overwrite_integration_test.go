//go:build integration

package redisstate

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestSet_overwrites_without_permission_for_scripts(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.WithUser("saver", "on", ">pw", "~*", "+@all", "-@scripting"))
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), Username: "saver", Password: "pw"})
	t.Cleanup(func() { _ = client.Close() })
	s := newStore(t, client, Options{NearCacheBytes: noNearCache})
	for value := range 3 {
		ref := save(t, s, Entry{ID: "a", Value: value})[0]
		if got, err := s.Get(t.Context(), ID("a")); err != nil || got.Ref != ref {
			t.Errorf("got %s, %v; want %d", got.JSON(), err, value)
		}
	}
	if denials := server.ControlClient(t).ACLLog(t.Context(), 9).Val(); len(denials) != 1 || denials[0].Count != 1 {
		t.Errorf("got %d kinds of denials; want a single denial", len(denials))
	}
}
