//go:build unix

package redistest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// Client returns a new client of the default user over TCP. It closes with the test.
func (s *Server) Client(tb testing.TB) *redis.Client {
	tb.Helper()
	return closing(tb, s.Options())
}

// ControlClient returns a new client of a user with all rights, which the ACL of the test does
// not change. It closes with the test.
func (s *Server) ControlClient(tb testing.TB) *redis.Client {
	tb.Helper()
	return closing(tb, s.controlOptions())
}

func closing(tb testing.TB, options *redis.Options) *redis.Client {
	tb.Helper()
	client := redis.NewClient(options)
	tb.Cleanup(func() { _ = client.Close() })
	return client
}

// Options are the options of Client, for callers that change some: a pool of 32 connections, no
// retries, time-outs of 5 s, and the deadlines of contexts.
func (s *Server) Options() *redis.Options {
	options := &redis.Options{
		Addr: s.Addr(), Password: s.settings.password,
		DialTimeout: 5 * time.Second, ReadTimeout: 5 * time.Second, WriteTimeout: 5 * time.Second,
		PoolSize: 32, PoolTimeout: 5 * time.Second, MaxRetries: -1, ContextTimeoutEnabled: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
	if s.settings.certificates != nil {
		options.TLSConfig = s.settings.certificates.client.Clone()
	}
	return options
}

func (s *Server) controlOptions() *redis.Options {
	options := s.Options()
	options.Username, options.Password = controlUser, controlUser
	options.DialTimeout, options.ReadTimeout, options.WriteTimeout = time.Second, time.Second, time.Second
	options.PoolSize, options.Protocol = 4, 2 // with RESP2, all replies of SENTINEL are lists
	return options
}

// control calls do with a client of the user with all rights.
func (s *Server) control(do func(*redis.Client) error) error {
	client := redis.NewClient(s.controlOptions())
	defer func() { _ = client.Close() }()
	if err := do(client); err != nil {
		return fmt.Errorf("redistest: %s: %w", s.Addr(), err)
	}
	return nil
}

// info returns the fields of a section of INFO.
func (s *Server) info(ctx context.Context, section string) (map[string]string, error) {
	fields := map[string]string{}
	err := s.control(func(client *redis.Client) error {
		text, err := client.Info(ctx, section).Result()
		for line := range strings.Lines(text) {
			if name, value, found := strings.Cut(strings.TrimSpace(line), ":"); found {
				fields[name] = value
			}
		}
		return err
	})
	return fields, err
}
