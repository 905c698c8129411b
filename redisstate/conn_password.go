package redisstate

import (
	"log/slog"
	"sync"

	"github.com/compozy/temporal-redis/internal/environ"
)

// passwordFile gives each new connection the current content of Options.PasswordFile.
type passwordFile struct {
	path     string
	username string
	log      *slog.Logger

	mu       sync.Mutex
	password string // the last password that was read successfully
	warned   bool   // the file is unusable now, and that has been logged
}

// credentials returns the login of a new connection. While the file is unusable, as when its writer has just emptied
// it, it returns the last valid password.
func (f *passwordFile) credentials() (username, password string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.read()
	if err != nil && !f.warned {
		f.log.Warn("The password file is unusable; new connections use its last valid content", "op", "login", "error", err)
	}
	f.warned = err != nil
	return f.username, f.password
}

// read reads the file into password. After an error, password stays as it was.
func (f *passwordFile) read() error {
	password, err := environ.ReadPassword(f.path)
	if err != nil {
		return invalid("PasswordFile (REDIS_PASSWORD_FILE) must be the path of a file with only the password: %w", err)
	}
	f.password = password
	return nil
}
