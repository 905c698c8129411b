package openworkflows

import (
	"cmp"
	"maps"
	"sync"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

// Clients collects the connections of a plugin's clients, because the SDK gives plugins no client. The zero value is ready
// for use, and safe for concurrent use.
type Clients struct {
	mu         sync.RWMutex
	converters map[string]converter.DataConverter // by namespace
	open       map[connection]bool
}

type connection struct {
	conn      *grpc.ClientConn
	namespace string
}

// scope is what one sweep covers. The clients of a plugin may have different servers.
type scope struct{ server, namespace string }

// AddNamespace notes the namespace of a new client. dataConverter may be nil.
func (c *Clients) AddNamespace(namespace string, dataConverter converter.DataConverter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.converters == nil {
		c.converters, c.open = make(map[string]converter.DataConverter), make(map[connection]bool)
	}
	c.converters[namespace] = cmp.Or(dataConverter, converter.GetDefaultDataConverter())
}

// AddConnection notes a connection that is used for a namespace, unless that namespace was not added. It is cheap enough
// to be called for each request.
func (c *Clients) AddConnection(conn *grpc.ClientConn, namespace string) {
	c.mu.RLock()
	isNew := conn != nil && c.converters[namespace] != nil && !c.open[connection{conn, namespace}]
	c.mu.RUnlock()
	if !isNew {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropClosed()
	c.open[connection{conn, namespace}] = true
}

// byScope returns one open connection for each scope. It picks at random, because only some may be allowed to list.
func (c *Clients) byScope() map[scope]workflowservice.WorkflowServiceClient {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropClosed()
	all := make(map[scope]workflowservice.WorkflowServiceClient)
	for one := range c.open {
		all[scope{server: one.conn.Target(), namespace: one.namespace}] = workflowservice.NewWorkflowServiceClient(one.conn)
	}
	return all
}

// dropClosed forgets the connections of closed clients. The caller holds mu.
func (c *Clients) dropClosed() {
	maps.DeleteFunc(c.open, func(one connection, _ bool) bool { return one.conn.GetState() == connectivity.Shutdown })
}

// converterOf returns the data converter of a namespace, or nil if the namespace was not added.
func (c *Clients) converterOf(namespace string) converter.DataConverter {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.converters[namespace]
}
