package redisdial

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// maxUnused is how long PerServer keeps a client that nobody asks for. That is how it closes the clients of nodes that
// have left a Cluster, which go-redis does not report.
const maxUnused = time.Minute

// PerServer has a separate client for each server of a main client, for requests that are rare. On a Cluster, the main
// client chooses the server, because a rarely used slot map may have only nodes that are gone. It is safe for concurrent use.
type PerServer struct {
	main   redis.UniversalClient
	create func(server *redis.Client) redis.UniversalClient

	mu      sync.Mutex
	clients map[*redis.Client]*expiringClient // by the main client's own client for that server; nil after Close
}

type expiringClient struct {
	client redis.UniversalClient
	expiry *time.Timer
}

// NewPerServer returns a PerServer that calls create, which usually calls SeparateServer, when it needs a client for a server.
// It returns nil if main is neither a *redis.Client nor a *redis.ClusterClient.
func NewPerServer(main redis.UniversalClient, create func(server *redis.Client) redis.UniversalClient) *PerServer {
	switch main.(type) {
	case *redis.Client, *redis.ClusterClient:
		return &PerServer{main: main, create: create, clients: make(map[*redis.Client]*expiringClient)}
	}
	return nil
}

// For returns the client for the master that has a key. The client follows no redirects, and stays open for at least
// maxUnused, so call For before each request.
func (p *PerServer) For(ctx context.Context, key string) (_ redis.UniversalClient, err error) {
	server, _ := p.main.(*redis.Client)
	if cluster, isCluster := p.main.(*redis.ClusterClient); isCluster {
		if server, err = cluster.MasterForKey(ctx, key); err != nil {
			return nil, err
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.clients == nil {
		return nil, redis.ErrClosed
	}
	if c := p.clients[server]; c != nil && c.expiry.Stop() {
		c.expiry.Reset(maxUnused)
		return c.client, nil
	}
	c := &expiringClient{client: p.create(server)}
	c.expiry = time.AfterFunc(maxUnused, func() { p.expire(server, c) })
	p.clients[server] = c
	return c.client, nil
}

// Close closes all clients except the main one, which interrupts their requests.
func (p *PerServer) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.clients {
		c.expiry.Stop()
		_ = c.client.Close()
	}
	p.clients = nil
}

func (p *PerServer) expire(server *redis.Client, c *expiringClient) {
	_ = c.client.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.clients[server] == c { // For may have replaced it meanwhile
		delete(p.clients, server)
	}
}
