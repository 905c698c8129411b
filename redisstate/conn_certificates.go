package redisstate

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"sync"

	"github.com/compozy/temporal-redis/internal/environ"
)

// certificateFiles builds the TLS settings of each new connection from the current content of the files in
// TLSOptions, so renewed certificates and new CAs need no restart.
type certificateFiles struct {
	options TLSOptions
	log     *slog.Logger

	mu     sync.Mutex
	config *tls.Config // from the files when they were last usable
	bundle []byte      // the text of config.RootCAs; parsing it again may take milliseconds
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
