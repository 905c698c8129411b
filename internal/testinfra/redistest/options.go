//go:build unix

package redistest

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Option configures a server.
type Option func(*settings)

type settings struct {
	password         string
	sentinelPassword string
	users            []string // as in an ACL file
	aclFile          bool
	unixSocket       bool
	tls              tlsMode
	certificates     *Certificates // nil without TLS
	lines            []string      // of the configuration
	arguments        []string      // after the configuration file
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

// WithSentinelPassword sets the password of the sentinels. WithPassword sets that of the other
// servers. Defaults to none.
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
	return func(s *settings) { s.aclFile, s.users = true, append(s.users, lines...) }
}

// WithUnixSocket also listens on a Unix socket. See Server.UnixURL.
func WithUnixSocket() Option { return func(s *settings) { s.unixSocket = true } }

// WithTLS accepts only TLS connections, with a new certificate (see Server.Certificates). Clients
// need no certificate.
func WithTLS() Option { return func(s *settings) { s.tls = tlsServer } }

// WithMutualTLS is WithTLS, but clients need a certificate.
func WithMutualTLS() Option { return func(s *settings) { s.tls = tlsMutual } }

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
	if s.tls != tlsOff {
		s.certificates, err = newCertificates(dir)
		if err != nil {
			return s, fmt.Errorf("redistest: make certificates: %w", err)
		}
	}
	return s, nil
}

// with returns the settings with further lines of configuration, before those of the caller.
func (s settings) with(lines ...string) settings {
	s.lines = append(lines, s.lines...)
	return s
}

const (
	controlUser = "redistest" // and its password
	configName  = "redis.conf"
)

// writeConfig writes the configuration. Secrets are in files, since every user of the machine can
// read a command line.
func (s *Server) writeConfig() error {
	port, o := strconv.Itoa(s.port), &s.settings
	lines := []string{"bind 127.0.0.1", directive("dir", s.dir), `save ""`, "appendonly no", `logfile ""`, "enable-debug-command yes"}
	if o.tls == tlsOff {
		lines = append(lines, "port "+port)
	} else {
		auth := map[tlsMode]string{tlsServer: "no", tlsMutual: "yes"}[o.tls]
		lines = append(lines, "port 0", "tls-port "+port, "tls-auth-clients "+auth,
			directive("tls-ca-cert-file", o.certificates.CAFile),
			directive("tls-cert-file", o.certificates.ClientCertFile), directive("tls-key-file", o.certificates.ClientKeyFile))
	}
	if o.unixSocket {
		lines = append(lines, directive("unixsocket", s.socket()), "unixsocketperm 700")
	}
	users := append([]string{"user " + controlUser + " on >" + controlUser + " ~* &* +@all"}, o.users...)
	if o.aclFile {
		file := filepath.Join(s.dir, "users.acl")
		if err := os.WriteFile(file, []byte(strings.Join(users, "\n")+"\n"), 0o600); err != nil {
			return fmt.Errorf("redistest: configure: %w", err)
		}
		lines = append(lines, directive("aclfile", file))
	} else {
		lines = append(lines, users...)
		if o.password != "" {
			lines = append(lines, directive("requirepass", o.password))
		}
	}
	lines = append(lines, o.lines...)
	if err := os.WriteFile(filepath.Join(s.dir, configName), []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		return fmt.Errorf("redistest: configure: %w", err)
	}
	return nil
}

// directive returns a line of redis.conf, whose values may have any characters.
func directive(name string, values ...string) string {
	for _, value := range values {
		name += " " + strconv.QuoteToASCII(value)
	}
	return name
}
