package redisstate

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync"

	"github.com/compozy/temporal-redis/internal/connection/redisurl"
	"github.com/compozy/temporal-redis/internal/environ"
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
	// CAFile is a PEM file with the certificates of trusted authorities. Defaults to the
	// system's certificates.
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

// trustsSystem reports whether handshakes need the system's certificates.
func (o TLSOptions) trustsSystem() bool {
	if o.Config != nil {
		return o.Config.RootCAs == nil
	}
	return o.CAFile == ""
}

// config returns a function that supplies the TLS settings for each new connection, or nil if TLS is off. Without a
// ServerName the client verifies the name of the host that it connects to.
func (o TLSOptions) config(t redisurl.Target, log *slog.Logger) (func() *tls.Config, error) {
	if !o.enabled(t) {
		return nil, nil
	}
	if o.trustsSystem() {
		// Loading the system's certificates is slow, and would otherwise count against the first handshake's timeout.
		_, _ = x509.SystemCertPool() // the handshake reports an error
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

// certificateFiles builds the TLS settings of each new connection from the current content of the files in
// TLSOptions, so renewed certificates and new CAs need no restart.
type certificateFiles struct {
	options TLSOptions
	log     *slog.Logger

	mu     sync.Mutex
	config *tls.Config // built from the last valid content of the files
	bundle []byte      // the PEM text of config.RootCAs, kept to skip the slow parsing of an unchanged file
	warned bool        // the files are unusable now, and that has been logged
}

// current returns the settings for a new connection. While the files are unusable, as when a renewal has
// written the certificate and not yet the key, it returns the last good ones.
func (f *certificateFiles) current() *tls.Config {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.read()
	if err != nil && !f.warned {
		f.log.Warn("The TLS files are unusable; new connections use their last valid content", "op", "tls", "error", err)
	}
	f.warned = err != nil
	return f.config
}

// read reads the files into config. After an error, config stays as it was.
func (f *certificateFiles) read() error {
	o := f.options
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: o.ServerName}
	var bundle []byte
	if o.CAFile != "" {
		var err error
		bundle, err = environ.ReadPEM(o.CAFile)
		if err != nil {
			return invalid("TLS.CAFile (REDIS_TLS_CA): read the file: %w", err)
		}
		config.RootCAs = f.authorities(bundle)
		if config.RootCAs == nil {
			return invalid("TLS.CAFile (REDIS_TLS_CA): no PEM certificate in %s", o.CAFile)
		}
	}
	if o.CertFile != "" || o.KeyFile != "" {
		pair, err := environ.ReadKeyPair(o.CertFile, o.KeyFile)
		if err != nil {
			return invalid("TLS.CertFile and TLS.KeyFile (REDIS_TLS_CERT, REDIS_TLS_KEY) must be paths of PEM files: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	f.config, f.bundle = config, bundle
	return nil
}

// authorities returns the certificates of a bundle, or nil if it has none.
func (f *certificateFiles) authorities(bundle []byte) *x509.CertPool {
	if f.config != nil && bytes.Equal(bundle, f.bundle) {
		return f.config.RootCAs
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(bundle) {
		return nil
	}
	return pool
}
