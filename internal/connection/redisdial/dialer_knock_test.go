package redisdial

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"testing"
	"time"
)

// tlsServer returns the address of a server, a Dialer that trusts it, and the handshakes that the server sees.
func tlsServer(t *testing.T, keyExchanges ...tls.CurveID) (addr string, d *Dialer, hellos <-chan *tls.ClientHelloInfo) {
	t.Helper()
	seen := make(chan *tls.ClientHelloInfo, 100)
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.TLS = &tls.Config{MinVersion: tls.VersionTLS12, CurvePreferences: keyExchanges}
	server.TLS.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) { seen <- hello; return server.TLS, nil }
	server.StartTLS()
	t.Cleanup(server.Close)
	config := &tls.Config{MinVersion: tls.VersionTLS12, MaxVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool(), ServerName: "example.com"}
	config.RootCAs.AddCert(server.Certificate())
	d = NewDialer(time.Minute, func() *tls.Config { return config })
	t.Cleanup(d.Close)
	return server.Listener.Addr().String(), d, seen
}

// failDial dials with a context that has ended.
func failDial(t *testing.T, d *Dialer, addr string, byTimeout bool) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if byTimeout {
		ctx, cancel = context.WithTimeout(t.Context(), 0)
		defer cancel()
	}
	if _, err := d.Dial(ctx, "tcp", addr); err == nil {
		t.Fatal("the dial has succeeded")
	}
}

func TestDialer_knocks_before_a_handshake_after_a_timeout(t *testing.T) {
	t.Parallel()
	addr, d, hellos := tlsServer(t)
	failDial(t, d, addr, true)
	if err := d.pacer.gates[addr].tcpErr; !os.IsTimeout(err) {
		t.Errorf("the gate knows the error %v; want the timeout", err)
	}
	d.pacer.gates[addr].expires = time.Now().Add(time.Hour) // for a busy machine
	conn, err := d.Dial(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	// A proxy may route by the name.
	if knock := <-hellos; len(knock.SupportedCurves) != 1 || len(knock.SupportedVersions) != 1 || knock.ServerName != "example.com" {
		t.Errorf("got %+v; want one key exchange, one version, and the server's name", knock)
	}
}

func TestDialer_is_paced_only_by_timeouts_with_TLS(t *testing.T) {
	t.Parallel()
	addr, encrypted, _ := tlsServer(t)
	plain := NewDialer(time.Minute, nil)
	failDial(t, encrypted, addr, false)
	failDial(t, plain, addr, true)
	if len(encrypted.pacer.gates) != 0 || len(plain.pacer.gates) != 0 {
		t.Errorf("got %d gates after a cancellation, and %d without TLS", len(encrypted.pacer.gates), len(plain.pacer.gates))
	}
}

func TestDialer_knock_measures_a_rejection(t *testing.T) {
	t.Parallel()
	addr, d, _ := tlsServer(t)
	const setUp = 10 * ms
	config := d.tls()
	d.tls = func() *tls.Config { <-time.After(setUp); return config }
	began := time.Now()
	got := d.knock("tcp", addr)
	if took := time.Since(began); got.err == nil || got.began.Before(began) || got.handshake <= 0 || got.handshake > took-setUp {
		t.Errorf("got %+v in %v; want a rejection", got, took)
	}
}

// deletions counts the sessions that a client deletes from its cache.
type deletions struct {
	tls.ClientSessionCache

	count int
}

func (d *deletions) Put(key string, session *tls.ClientSessionState) {
	if session == nil {
		d.count++
	}
	d.ClientSessionCache.Put(key, session)
}

func TestDialer_knock_keeps_the_session_for_resumption(t *testing.T) {
	t.Parallel()
	addr, d, _ := tlsServer(t)
	cache := &deletions{ClientSessionCache: tls.NewLRUClientSessionCache(1)}
	d.tls().MaxVersion, d.tls().ClientSessionCache = tls.VersionTLS13, cache
	conn, err := d.Dial(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_, _ = conn.Write([]byte("PING\r\n"))
	_, _ = conn.Read(make([]byte, 1)) // the ticket comes before the reply
	if d.knock("tcp", addr); cache.count != 0 {
		t.Error("the knock has deleted the session")
	}
}

func TestDialer_knock_closes_a_connection_that_the_server_accepts(t *testing.T) {
	t.Parallel()
	addr, d, hellos := tlsServer(t, tls.MLKEM1024)
	if got := d.knock("tcp", addr); got.err != nil {
		t.Fatal(got.err)
	}
	serversEnd := (<-hellos).Conn
	for deadline := time.Now().Add(15 * time.Second); serversEnd.SetWriteDeadline(deadline) == nil; <-time.After(ms) {
		if time.Now().After(deadline) {
			t.Fatal("the connection is still open")
		}
	}
}

func TestDialer_knock_ends_with_the_timeout_or_Close(t *testing.T) {
	t.Parallel()
	silent, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = silent.Close() })
	config := func() *tls.Config { return &tls.Config{MinVersion: tls.VersionTLS13} }
	if got := NewDialer(10*ms, config).knock("tcp", silent.Addr().String()); !os.IsTimeout(got.err) {
		t.Errorf("got %v; want a timeout", got.err)
	}
	d := NewDialer(time.Minute, config)
	time.AfterFunc(10*ms, d.Close)
	if got := d.knock("tcp", silent.Addr().String()); os.IsTimeout(got.err) {
		t.Errorf("got %v; want Close to end the knock", got.err)
	}
}
