package redisdial_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

func TestDialer_reports_a_rejected_certificate_if_the_reset_precedes_the_first_write(t *testing.T) {
	t.Parallel()
	serverConfig, clientConfig := configsWithoutClientCertificate(t)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	dialed, wasReset := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(wasReset)
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		_ = tls.Server(conn, serverConfig).HandshakeContext(t.Context()) // fails, and sends the alert
		<-dialed
		if tcp, ok := conn.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0)
		}
		_ = conn.Close()
	}()

	dialer := redisdial.NewDialer(time.Minute, func() *tls.Config { return clientConfig })
	conn, err := dialer.Dial(t.Context(), "tcp", listener.Addr().String())
	close(dialed)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	<-wasReset

	_, err = conn.Write([]byte("PING\r\n"))
	if err == nil { // the reset is still in flight
		_, err = conn.Read(make([]byte, 1))
	}
	if reason := rediserr.ReasonOf(err); reason != rediserr.ReasonTLS {
		t.Errorf("got %v, with the reason %v; want the server's alert", err, reason)
	}
}

func TestDialer_Close_ends_a_dial_in_flight(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	dialer := redisdial.NewDialer(30*time.Second, func() *tls.Config { return &tls.Config{MinVersion: tls.VersionTLS13} })
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		dialer.Close()
		_, _ = io.Copy(io.Discard, conn) // never answers the handshake
		_ = conn.Close()
	}()

	if _, err := dialer.Dial(t.Context(), "tcp", listener.Addr().String()); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v; want %v", err, context.Canceled)
	}
}

// configsWithoutClientCertificate returns the settings of a server that requires a certificate, and of a client that
// trusts the server but has none.
func configsWithoutClientCertificate(t *testing.T) (server, client *tls.Config) {
	t.Helper()
	withCertificate := httptest.NewTLSServer(nil)
	withCertificate.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(withCertificate.Certificate())
	server = &tls.Config{MinVersion: tls.VersionTLS13, Certificates: withCertificate.TLS.Certificates, ClientAuth: tls.RequireAnyClientCert}
	return server, &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: trusted}
}
