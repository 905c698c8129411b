package statussource

import (
	"slices"
	"sync"
	"time"

	"go.temporal.io/sdk/client"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
	"github.com/compozy/temporal-redis/internal/temporalapi/throttling"
)

// Clients chooses the default source among the clients of a plugin. The zero value is ready for use, and safe for
// concurrent use.
type Clients struct {
	throttled throttling.Period

	mu   sync.Mutex
	open []connected // oldest first
}

type connected struct {
	conn      *grpc.ClientConn
	namespace string
	source    *Source
}

// Add adds a client, unless it has no connection, as in a test environment. New describes longestWait.
func (c *Clients) Add(added client.Client, longestWait time.Duration) {
	conn, _ := sdkside.InterceptorsOf(added)
	namespace := sdkside.NamespaceOf(added)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropClosed()
	isSame := func(other connected) bool { return other.conn == conn && other.namespace == namespace }
	if conn != nil && !slices.ContainsFunc(c.open, isSame) {
		c.open = append(c.open, connected{conn: conn, namespace: namespace, source: New(added, longestWait)})
	}
}

// Source returns the source of the oldest open client, or nil if there is none. It also returns nil if the clients have
// several servers or namespaces, because each of those may have another workflow under the same id.
func (c *Clients) Source() *Source {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropClosed()
	differs := func(other connected) bool {
		return other.namespace != c.open[0].namespace || other.conn.Target() != c.open[0].conn.Target()
	}
	if len(c.open) == 0 || slices.ContainsFunc(c.open, differs) {
		return nil
	}
	return c.open[0].source
}

// NoteResult records the result of any request of a client. At its rate limit, the server rejects polls for tasks before
// it rejects the requests of a source, so a source's own errors would come too late.
func (c *Clients) NoteResult(err error) {
	if err != nil && throttling.IsThrottled(err) {
		c.throttled.NoteThrottled()
	}
}

// AreThrottled reports whether the rate limit has recently rejected a request.
func (c *Clients) AreThrottled() bool {
	_, lasts := c.throttled.Current()
	return lasts
}

// dropClosed forgets the clients that are closed. The caller holds mu.
func (c *Clients) dropClosed() {
	c.open = slices.DeleteFunc(c.open, func(one connected) bool { return one.conn.GetState() == connectivity.Shutdown })
}
