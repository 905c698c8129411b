package redisstate

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
)

func savePassword(t *testing.T, content string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(file, []byte(content), 0o600))
	return file
}

func TestPasswordFile_is_read_as_editors_and_shells_save_it(t *testing.T) {
	t.Parallel()
	redis := newServer(t)
	redis.RequireAuth("a #")
	for _, content := range []string{"a #", "a #\n", "a # \r\n", "\ufeffa #\r\n\r\n", "\n\ta #", "\xff\xfea\x00 \x00#\x00\r\x00\n\x00"} {
		if err := connectQuietly(t, Options{URL: "redis://" + redis.Addr(), PasswordFile: savePassword(t, content)}).Check(t.Context()); err != nil {
			t.Errorf("%q: %v", content, err)
		}
	}
}

func TestPasswordFile_is_read_for_each_new_connection(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"redis", "redis+cluster"} {
		redis, file := newServer(t), savePassword(t, "first")
		var log telemetrytest.Log
		conn := connectQuietly(t, Options{
			URL: scheme + "://worker:overridden@" + redis.Addr(), PasswordFile: file, Logger: slog.New(slog.NewTextHandler(&log, nil)),
			IdleTimeout: time.Nanosecond, // each command opens a connection
		})
		redis.RequireUserAuth("worker", "C4n4ry")
		for _, content := range []string{"C4n4ry", "", "C4n4ry\nC4n4ry"} {
			must(t, os.WriteFile(file, []byte(content), 0o600))
			must(t, conn.Check(t.Context()))
		}
		if text := log.String(); strings.Count(text, "password file is unusable") != 1 || strings.Contains(text, "C4n4ry") {
			t.Errorf("got the log %q; want one warning, without the password", text)
		}
	}
}

func TestPasswordFile_that_is_unusable_fails_Connect(t *testing.T) {
	t.Parallel()
	for cause, o := range map[string]Options{
		"no such file":       {PasswordFile: "C4n4ry"},
		"not a regular file": {PasswordFile: t.TempDir()},
		"empty":              {PasswordFile: savePassword(t, " \n")},
		"several lines":      {PasswordFile: savePassword(t, "user\nC4n4ry\n")},
		"larger than":        {PasswordFile: savePassword(t, strings.Repeat("C4n4ry", 20_000))},
		"both set":           {PasswordFile: savePassword(t, "C4n4ry"), Password: "C4n4ry"},
	} {
		o.URL = "redis://" + unusedAddress(t)
		_, err := Connect(t.Context(), o)
		if !errors.Is(err, ErrInvalidOptions) || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "C4n4ry") {
			t.Errorf("got %v; want %q, without the password", err, cause)
		}
	}
}

func TestPasswordFile_ranks_like_a_password(t *testing.T) {
	t.Parallel()
	fill := func(base Options, variable string) Options {
		o, err := OptionsFromEnv(base, func(name string) (string, bool) { return map[string]string{variable: "env"}[name], name == variable })
		must(t, err)
		return o
	}
	for name, test := range map[string]struct {
		got            Options
		password, file string
	}{
		"the variable":                 {got: fill(Options{}, "REDIS_PASSWORD_FILE"), file: "env"},
		"a password in code":           {got: fill(Options{Password: "code"}, "REDIS_PASSWORD_FILE"), password: "code"},
		"a password in the code's URL": {got: fill(Options{URL: "redis://:code@host"}, "REDIS_PASSWORD_FILE")},
		"a file in code":               {got: fill(Options{PasswordFile: "code"}, "REDIS_PASSWORD"), file: "code"},
		"a lock master":                {got: Options{PasswordFile: "code"}.At("redis://host"), file: "code"},
		"a lock master with a login":   {got: Options{PasswordFile: "code"}.At("redis://:own@host")},
	} {
		if test.got.Password != test.password || test.got.PasswordFile != test.file {
			t.Errorf("%s: got %q and the file %q; want %q and %q", name, test.got.Password, test.got.PasswordFile, test.password, test.file)
		}
	}
}

// Such an environment worked before the file was read.
func TestOptionsFromEnv_accepts_a_password_that_was_copied_from_its_file(t *testing.T) {
	t.Parallel()
	file := savePassword(t, "C4n4ry\n")
	o, err := OptionsFromEnv(Options{URL: "redis://localhost"}, env(map[string]string{"REDIS_PASSWORD": "C4n4ry", "REDIS_PASSWORD_FILE": file}))
	if err := errors.Join(err, o.Validate()); err != nil || o.PasswordFile != file {
		t.Errorf("got the file %q, %v; want it to be used", o.PasswordFile, err)
	}
}
