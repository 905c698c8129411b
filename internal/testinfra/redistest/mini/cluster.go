package mini

import (
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// ReplaceNode replaces the only node of a Cluster by a new one, and closes the old node. Only the given client learns of that.
func ReplaceNode(tb testing.TB, old *miniredis.Miniredis, client *redis.ClusterClient) *miniredis.Miniredis {
	tb.Helper()
	next := Start(tb)
	addr := next.Server().Addr()
	old.Server().SetPreHook(func(peer *server.Peer, command string, args ...string) bool {
		if command != "CLUSTER" {
			return false
		}
		if !strings.EqualFold(args[0], "slots") {
			peer.WriteError("ERR unknown subcommand")
			return true
		}
		peer.WriteLen(1)
		peer.WriteLen(3)
		peer.WriteInt(0)
		peer.WriteInt(16383)
		peer.WriteLen(2)
		peer.WriteBulk(addr.IP.String())
		peer.WriteInt(addr.Port)
		return true
	})
	testinfra.Eventually(tb, "the client knows the new node", func() bool {
		client.ReloadState(tb.Context())
		master, err := client.MasterForKey(tb.Context(), "key")
		return err == nil && master.Options().Addr == next.Addr()
	})
	old.Close()
	return next
}
