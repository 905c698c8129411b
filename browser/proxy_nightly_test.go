//go:build nightly

package browser

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
)

// countingProxy passes connections on to a server, and counts their bytes in both directions.
func countingProxy(t *testing.T, to *serve) (url string, bytes *atomic.Int64) {
	t.Helper()
	bytes = new(atomic.Int64)
	pass := func(to, from net.Conn) {
		defer to.Close()
		_, _ = io.Copy(to, io.TeeReader(from, counter{bytes}))
	}
	listener := loopback.Serve(t, func(client net.Conn) {
		server, err := net.Dial("tcp", strings.TrimPrefix(to.url, "http://"))
		if err != nil {
			return
		}
		go pass(server, client)
		pass(client, server)
	})
	return "http://" + listener.Addr().String(), bytes
}

type counter struct{ bytes *atomic.Int64 }

func (c counter) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return len(p), nil
}
