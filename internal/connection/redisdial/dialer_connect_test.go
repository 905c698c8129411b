package redisdial

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/http/httptest"
	"testing"
	"time"
)

func TestDialer_connect_measures_TCP_and_TLS_and_limits_TCP(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	t.Cleanup(server.Close)
	config := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(server.Certificate())
	connect := func(timeout time.Duration) dialResult {
		return NewDialer(timeout, func() *tls.Config { return config }).connect(t.Context(), "tcp", server.Listener.Addr().String())
	}

	began := time.Now()
	r := connect(time.Minute)
	if r.err != nil {
		t.Fatal(r.err)
	}
	t.Cleanup(func() { _ = r.conn.Close() })
	if took := time.Since(began); r.roundTrip <= 0 || r.handshake <= 0 || r.roundTrip+r.handshake > took {
		t.Errorf("got %v for TCP and %v for TLS, in a dial of %v", r.roundTrip, r.handshake, took)
	}
	if r := connect(time.Nanosecond); !errors.Is(r.err, context.DeadlineExceeded) || r.timedOut() {
		t.Errorf("got %+v; want a timeout before the handshake", r)
	}
}
