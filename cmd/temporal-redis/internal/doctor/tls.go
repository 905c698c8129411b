package doctor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
)

// certificateWarning is how long before a certificate expires doctor warns about it.
const certificateWarning = 14 * 24 * time.Hour

// checkTLS dials like the client, and checks the encryption of that connection.
func checkTLS(ctx context.Context, d *doctorCommand, name string, client *redis.Client) {
	o := client.Options()
	conn, err := o.Dialer(ctx, o.Network, o.Addr)
	if err == nil {
		defer func() { _ = conn.Close() }()
		// The dialer of package redisdial reports a failed dial only when the connection is used, so write to it.
		_, err = conn.Write(nil)
	}
	if err != nil {
		addFailedRequest(d, name, "tls", err)
		return
	}
	encrypted := tlsOf(conn)
	remote, isTCP := conn.RemoteAddr().(*net.TCPAddr)
	switch {
	case encrypted != nil:
		state := encrypted.ConnectionState()
		addCertificate(d, name, "tls", tls.VersionName(state.Version)+"; the server certificate", state.PeerCertificates[0])
		for _, own := range o.TLSConfig.Certificates {
			addCertificate(d, name, "certificate", "the client certificate (REDIS_TLS_CERT)", own.Leaf)
		}
	case isTCP && !remote.IP.IsLoopback():
		d.add(statusWarn, name, "tls", "off: passwords and configs cross the network unencrypted; use rediss://")
	default:
		d.add(statusOK, name, "tls", "off, and the server is on this machine")
	}
}

// tlsOf returns the TLS connection that conn is or wraps, or nil.
func tlsOf(conn net.Conn) *tls.Conn {
	switch conn := conn.(type) {
	case *tls.Conn:
		return conn
	case interface{ NetConn() net.Conn }:
		return tlsOf(conn.NetConn())
	}
	return nil
}

// addCertificate adds a finding about the expiration of a certificate.
func addCertificate(d *doctorCommand, name, check, whose string, certificate *x509.Certificate) {
	text := fmt.Sprintf("%s expires at %s", whose, certificate.NotAfter.UTC().Format(time.RFC3339))
	if time.Until(certificate.NotAfter) < certificateWarning {
		d.add(statusWarn, name, check, "%s; renew it", text)
		return
	}
	d.add(statusOK, name, check, "%s", text)
}
