package redisstate

import (
	"crypto/rand"
	"fmt"
	"net"
	"sync"

	"github.com/alicebob/miniredis/v2"
)

// embeddedServers are the running embedded servers by name. Connections with the same name share a server; closing
// the last of them stops it and discards its data.
var embeddedServers = struct {
	sync.Mutex
	byName map[string]*embeddedServer
}{byName: make(map[string]*embeddedServer)}

// embeddedServer is a Redis inside the process. It listens on a loopback port, with a
// random password that keeps other processes out.
type embeddedServer struct {
	name     string
	redis    *miniredis.Miniredis
	password string
	users    int // number of Conns; guarded by embeddedServers
}

// acquireEmbedded returns the server with this name and starts it if it is not running.
func acquireEmbedded(name string) (*embeddedServer, error) {
	embeddedServers.Lock()
	defer embeddedServers.Unlock()
	if server, running := embeddedServers.byName[name]; running {
		server.users++
		return server, nil
	}
	server := &embeddedServer{name: name, redis: miniredis.NewMiniRedis(), password: rand.Text(), users: 1}
	server.redis.RequireAuth(server.password)
	if err := server.redis.StartAddr(net.JoinHostPort("127.0.0.1", "0")); err != nil {
		return nil, fmt.Errorf("redisstate: start embedded Redis: %w", err)
	}
	server.redis.ClockTTL(true)
	embeddedServers.byName[name] = server
	return server, nil
}

// release stops the server if no other Conn uses it.
func (s *embeddedServer) release() {
	embeddedServers.Lock()
	defer embeddedServers.Unlock()
	s.users--
	if s.users == 0 {
		delete(embeddedServers.byName, s.name)
		s.redis.Close()
	}
}
