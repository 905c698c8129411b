package redisstate

import (
	"crypto/tls"
	"fmt"
	"log/slog"

	"github.com/compozy/temporal-redis/internal/connection/redisurl"
)

// TLSMode controls whether connections are encrypted.
type TLSMode int

const (
	// TLSByURL encrypts if the URL's scheme is rediss or rediss+...
	TLSByURL TLSMode = iota
	// TLSOn encrypts, regardless of the URL.
	TLSOn
	// TLSOff does not encrypt; with a rediss URL it is an error.
	TLSOff
)

// TLSOptions are the settings of encrypted connections. They use TLS 1.2 or newer and
// always verify the server's certificate. Each new connection reads the files again, so they
// can be replaced while the program runs.
type TLSOptions struct {
	// Mode says whether to encrypt. Defaults to TLSByURL.
	Mode TLSMode
	// CAFile is a PEM file with the certificates of trusted authorities. Defaults to those
	// of the system.
	CAFile string
	// CertFile and KeyFile are PEM files with the client's certificate and its key, for
	// servers that require one. Defaults to none.
	CertFile, KeyFile string
	// ServerName is the name that the server's certificate must contain. Defaults to the
	// host in the URL.
	ServerName string
	// Config replaces the files and ServerName, for certificates from elsewhere. It is cloned,
	// and its MinVersion is raised to TLS 1.2. InsecureSkipVerify is an error unless there is
	// a VerifyConnection too. Defaults to none.
	Config *tls.Config
}

// redacted describes o without its files and its Config, which has private keys.
func (o TLSOptions) redacted() string {
	return fmt.Sprintf("redisstate.TLSOptions{Mode %d, ServerName %q, certificates and keys left out}", o.Mode, o.ServerName)
}

// Format prints the mode and the server's name, for every verb, to keep private keys out of logs.
func (o TLSOptions) Format(f fmt.State, _ rune) { _, _ = fmt.Fprint(f, o.redacted()) }

// LogValue returns what Format prints.
func (o TLSOptions) LogValue() slog.Value { return slog.StringValue(o.redacted()) }

// validate checks the options without reading files.
func (o TLSOptions) validate(t redisurl.Target) error {
	hasSettings := o != TLSOptions{Mode: o.Mode}
	switch {
	case o.Mode == TLSOff && t.TLS:
		return invalid("TLS is off (REDIS_TLS=false or TLS.Mode) but the URL's scheme requires it; use redis:// or remove that setting")
	case hasSettings && !o.enabled(t) && t.Kind != redisurl.UnixSocket:
		return invalid("TLS settings are given but TLS is off; use rediss:// or REDIS_TLS=true, or remove them")
	case o.Config != nil && o.Config.InsecureSkipVerify && o.Config.VerifyConnection == nil:
		return invalid("TLS.Config has InsecureSkipVerify; configure your CA instead, or add a VerifyConnection")
	}
	return nil
}

// enabled reports whether to encrypt.
func (o TLSOptions) enabled(t redisurl.Target) bool {
	if t.Kind == redisurl.Embedded || t.Kind == redisurl.UnixSocket {
		return false // the data never leaves this machine
	}
	return o.Mode == TLSOn || t.TLS
}

// config returns the source of the TLS settings for each new connection, or nil if TLS is off. Without a
// ServerName the client verifies the name of the host that it connects to.
func (o TLSOptions) config(t redisurl.Target, log *slog.Logger) (func() *tls.Config, error) {
	if !o.enabled(t) {
		return nil, nil
	}
	if o.Config != nil {
		config := o.Config.Clone()
		config.MinVersion = max(config.MinVersion, tls.VersionTLS12)
		return func() *tls.Config { return config }, nil
	}
	files := &certificateFiles{options: o, log: log}
	if err := files.read(); err != nil {
		return nil, err
	}
	return files.current, nil
}
