//go:build nightly

package browser

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
)

// countingProxy passes connections on to a server, and counts their bytes in both directions.
func countingProxy(t *testing.T, to *serve) (url string, bytes *atomic.Int64) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	bytes = new(atomic.Int64)
	pass := func(to, from net.Conn) {
		defer to.Close()
		_, _ = io.Copy(to, io.TeeReader(from, counter{bytes}))
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", strings.TrimPrefix(to.url, "http://"))
			if err != nil {
				client.Close()
				continue
			}
			go pass(server, client)
			go pass(client, server)
		}
	}()
	return "http://" + listener.Addr().String(), bytes
}

type counter struct{ bytes *atomic.Int64 }

func (c counter) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return len(p), nil
}
