//go:build unix

package redistest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	controlUser = "redistest" // the name, and also the password, of the ACL user that has all permissions
	configName  = "redis.conf"
)

// writeConfig writes the configuration. Secrets are in files, since every user of the machine can
// read a command line.
func (s *Server) writeConfig() error {
	basics := []string{"bind 127.0.0.1", directive("dir", s.dir), `save ""`, "appendonly no", `logfile ""`, "enable-debug-command yes"}
	users, err := s.userDirectives()
	if err != nil {
		return err
	}
	lines := slices.Concat(basics, s.listenDirectives(), users, s.settings.lines)
	return writeLines(filepath.Join(s.dir, configName), lines)
}

// listenDirectives say where the server listens, with TLS or without.
func (s *Server) listenDirectives() (lines []string) {
	if s.settings.unixSocket {
		lines = append(lines, directive("unixsocket", s.socket()), "unixsocketperm 700")
	}
	port := strconv.Itoa(s.port)
	if s.settings.tls == tlsOff {
		return append(lines, "port "+port)
	}

	clientsNeedCertificates := "no"
	if s.settings.tls == tlsMutual {
		clientsNeedCertificates = "yes"
	}
	files := s.settings.certificates
	return append(lines,
		"port 0",
		"tls-port "+port,
		"tls-auth-clients "+clientsNeedCertificates,
		directive("tls-ca-cert-file", files.CAFile),
		directive("tls-cert-file", files.ClientCertFile),
		directive("tls-key-file", files.ClientKeyFile),
	)
}

// userDirectives returns the configuration lines that define the users. With WithACLFile, it writes the users to an ACL
// file, and returns a line that refers to the file.
func (s *Server) userDirectives() ([]string, error) {
	users := append([]string{"user " + controlUser + " on >" + controlUser + " ~* &* +@all"}, s.settings.users...)
	if s.settings.aclFile {
		file := filepath.Join(s.dir, "users.acl")
		if err := writeLines(file, users); err != nil {
			return nil, err
		}
		return []string{directive("aclfile", file)}, nil
	}
	if s.settings.password != "" {
		users = append(users, directive("requirepass", s.settings.password))
	}
	return users, nil
}

func writeLines(file string, lines []string) error {
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		return fmt.Errorf("redistest: configure: %w", err)
	}
	return nil
}

// directive formats a line of redis.conf. It quotes the values, so they may contain any characters.
func directive(name string, values ...string) string {
	for _, value := range values {
		name += " " + strconv.QuoteToASCII(value)
	}
	return name
}
