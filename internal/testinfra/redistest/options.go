//go:build unix

package redistest

import (
	"fmt"
	"net/url"
	"strings"
)

// Option configures a server.
type Option func(*settings)

type settings struct {
	password         string
	sentinelPassword string
	users            []string // user definitions, in the syntax of an ACL file
	aclFile          bool
	unixSocket       bool
	tls              tlsMode
	certificates     *Certificates // nil without TLS
	lines            []string      // further lines of the configuration file
	arguments        []string      // command-line arguments that follow the configuration file's path
}

type tlsMode int

const (
	tlsOff tlsMode = iota
	tlsServer
	tlsMutual
)

// WithPassword sets the password of the default user. Defaults to none.
func WithPassword(password string) Option {
	return func(s *settings) { s.password = password }
}

// WithSentinelPassword sets the password of the sentinels. WithPassword sets the password of the
// other servers. Defaults to none.
func WithSentinelPassword(password string) Option {
	return func(s *settings) { s.sentinelPassword = password }
}

// WithUser adds an ACL user: WithUser("reader", "on", ">secret", "~*", "+@read").
func WithUser(name string, rules ...string) Option {
	return func(s *settings) { s.users = append(s.users, "user "+name+" "+strings.Join(rules, " ")) }
}

// WithACLFile keeps the users in a file, so that ACL LOAD and ACL SAVE work. lines are lines of an
// ACL file, such as "user default off".
func WithACLFile(lines ...string) Option {
	return func(s *settings) {
		s.aclFile = true
		s.users = append(s.users, lines...)
	}
}

// WithUnixSocket also listens on a Unix socket. See Server.UnixURL.
func WithUnixSocket() Option { return func(s *settings) { s.unixSocket = true } }

// WithTLS accepts only TLS connections, with a new certificate (see Server.Certificates). Clients
// need no certificate.
func WithTLS() Option { return func(s *settings) { s.tls = tlsServer } }

// WithMutualTLS is WithTLS, but clients need a certificate.
func WithMutualTLS() Option { return func(s *settings) { s.tls = tlsMutual } }

// WithCertificates makes WithTLS and WithMutualTLS use these certificates, so that independent servers can share them.
// Defaults to new ones.
func WithCertificates(c *Certificates) Option { return func(s *settings) { s.certificates = c } }

// WithConfig adds a line to the configuration: WithConfig("maxmemory", "1mb"). It overrides the
// lines of this package.
func WithConfig(name string, values ...string) Option {
	return func(s *settings) { s.lines = append(s.lines, directive(name, values...)) }
}

// WithPersistence keeps data after Kill and Restart, in an append-only file that is synced on
// every write.
func WithPersistence() Option {
	return func(s *settings) { s.lines = append(s.lines, "appendonly yes", "appendfsync always") }
}

// configure applies the options, and creates the certificate of a server or a group in dir.
func configure(dir string, opts []Option) (s settings, err error) {
	for _, opt := range opts {
		opt(&s)
	}
	if s.tls != tlsOff && s.certificates == nil {
		s.certificates, err = NewCertificates(dir)
		if err != nil {
			return s, fmt.Errorf("redistest: create certificates: %w", err)
		}
	}
	return s, nil
}

// with returns a copy of the settings with additional configuration lines. They go before the existing lines, so that
// the lines of WithConfig override them.
func (s settings) with(lines ...string) settings {
	s.lines = append(lines, s.lines...)
	return s
}

// url returns u as a string, with the credentials and the full scheme. u.Scheme holds only the suffix of the scheme:
// "", "+sentinel" or "+cluster".
func (s settings) url(user, password string, u url.URL) string {
	if s.tls == tlsOff {
		u.Scheme = "redis" + u.Scheme
	} else {
		u.Scheme = "rediss" + u.Scheme
	}
	if user != "" || password != "" {
		u.User = url.UserPassword(user, password)
	}
	return u.String()
}
