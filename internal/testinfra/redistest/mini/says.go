package mini

import (
	"testing"

	"github.com/alicebob/miniredis/v2/server"
)

// Says runs a server that answers PING, and INFO with the given text, until the test ends. It listens on addr, and
// returns the actual address. If the port in addr is 0, it picks a free port.
func Says(tb testing.TB, addr, info string) string {
	tb.Helper()
	s, err := server.NewServer(addr)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(s.Close)
	for name, answer := range map[string]string{"PING": "PONG", "INFO": info} {
		if err := s.Register(name, func(c *server.Peer, _ string, _ []string) { c.WriteBulk(answer) }); err != nil {
			tb.Fatal(err)
		}
	}
	return s.Addr().String()
}
