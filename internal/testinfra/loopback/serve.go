package loopback

import (
	"context"
	"net"
	"sync"
	"testing"
)

// Serve listens on a free port, and calls handle for each connection on a goroutine of its own. It closes the connection
// when handle returns. The test's cleanup closes the listener and all connections, and waits for the calls of handle.
func Serve(tb testing.TB, handle func(net.Conn)) net.Listener {
	tb.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	open, closeAll := context.WithCancel(context.WithoutCancel(tb.Context())) // other cleanups may still need the server
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(open, func() { _ = conn.Close() })
			serving.Go(func() {
				defer conn.Close()
				handle(conn)
			})
		}
	})
	tb.Cleanup(func() {
		_ = listener.Close()
		closeAll()
		serving.Wait()
	})
	return listener
}
