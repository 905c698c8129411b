//go:build unix

package redistest

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// Client returns a new client of the default user over TCP. It closes with the test.
func (s *Server) Client(tb testing.TB) *redis.Client {
	tb.Helper()
	return newClient(tb, s.Options())
}

// ControlClient returns a new client of a user with all rights, which the ACL of the test does
// not change. It closes with the test.
func (s *Server) ControlClient(tb testing.TB) *redis.Client {
	tb.Helper()
	options := s.controlOptions()
	options.ReadTimeout = time.Minute // tests fill a server with one command
	return newClient(tb, options)
}

func newClient(tb testing.TB, options *redis.Options) *redis.Client {
	tb.Helper()
	client := redis.NewClient(options)
	tb.Cleanup(func() { _ = client.Close() })
	return client
}

// Options returns the options that Client uses, so that a caller can adapt them. They specify a pool of 32 connections,
// no retries and timeouts of 5 s, and make the client respect context deadlines.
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
	options.PoolSize, options.Protocol = 4, 2 // with RESP2, all replies of SENTINEL are lists
	return options
}

// control calls do with a temporary client that has all ACL permissions.
func (s *Server) control(do func(*redis.Client) error) error {
	client := redis.NewClient(s.controlOptions())
	defer func() { _ = client.Close() }()
	if err := do(client); err != nil {
		return fmt.Errorf("redistest: %s: %w", s.Addr(), err)
	}
	return nil
}

// do sends one command as the user with all rights.
func (s *Server) do(ctx context.Context, command ...any) error {
	return s.control(func(client *redis.Client) error { return client.Do(ctx, command...).Err() })
}

// clusterID returns the id of a node of a Cluster.
func (s *Server) clusterID(ctx context.Context) (id string, err error) {
	err = s.control(func(client *redis.Client) error {
		id, err = client.ClusterMyID(ctx).Result()
		return err
	})
	return id, err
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

// awaitReplicas waits until the server is a master, and then until n replicas have received all its writes up to that moment.
func (s *Server) awaitReplicas(ctx context.Context, n int) error {
	const unknown = -1
	var wantOffset int64 = unknown
	return until(ctx, "replicas in step", func() error {
		info, err := s.info(ctx, "replication")
		if err != nil {
			return err
		}
		if info["role"] != "master" {
			return fmt.Errorf("%s is a %s", s.Addr(), info["role"])
		}
		if wantOffset == unknown {
			wantOffset, err = strconv.ParseInt(info["master_repl_offset"], 10, 64)
			if err != nil {
				return err
			}
		}

		for i := range n {
			replica := info["slave"+strconv.Itoa(i)]
			if !hasReached(replica, wantOffset) {
				return fmt.Errorf("%s has the replica %q; want it online at offset %d", s.Addr(), replica, wantOffset)
			}
		}
		return nil
	})
}
