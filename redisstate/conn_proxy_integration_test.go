//go:build integration

package redisstate_test

import (
	"crypto/tls"
	"net"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

// closingProxy returns the address of a proxy that closes each connection without a reply. It calls first before that.
func closingProxy(t *testing.T, first func(net.Conn)) string {
	t.Helper()
	return loopback.Serve(t, first).Addr().String()
}

func TestCheck_names_a_proxy_as_a_cause_of_a_closed_connection(t *testing.T) {
	t.Parallel()
	files := redistest.Start(t, redistest.WithTLS()).Certificates()
	certificate, err := tls.LoadX509KeyPair(files.ClientCertFile, files.ClientKeyFile)
	must(t, err)
	read := func(conn net.Conn) { _, _ = conn.Read(make([]byte, 4096)) }
	decrypt := func(conn net.Conn) { read(tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{certificate}})) }
	for name, test := range map[string]struct {
		usesTLS bool
		first   func(net.Conn)
	}{
		"immediately":              {first: func(net.Conn) {}},
		"at the first command":     {first: read},
		"during the TLS handshake": {usesTLS: true, first: read},
		"after the TLS handshake":  {usesTLS: true, first: decrypt},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := closingProxy(t, test.first)
			o := redisstate.Options{URL: "redis://" + addr}
			if test.usesTLS {
				o = redisstate.Options{URL: "rediss://" + addr, TLS: redisstate.TLSOptions{CAFile: files.CAFile}}
			}
			conn, _ := newConn(t, o)
			wantRemedy(t, conn.Check(t.Context()), redisstate.ErrUnavailable, "if it is a proxy, check that the proxy has a master")
		})
	}
}
