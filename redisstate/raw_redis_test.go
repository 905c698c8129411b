package redisstate

import (
	"errors"
	"testing"

	"github.com/alicebob/miniredis/v2"
)

// rawRedis is a Redis with methods to open stores, and to read and write raw values.
type rawRedis struct {
	testing.TB
	server *miniredis.Miniredis
}

func newRawRedis(tb testing.TB) rawRedis { return rawRedis{tb, newServer(tb)} }

// openStore opens a store whose reads all go to Redis.
func (r rawRedis) openStore(o Options) *Store {
	r.Helper()
	o.NearCacheBytes = noNearCache
	return newStore(r, newClient(r, r.server), o)
}

// set saves a config for the workflow "wf".
func (r rawRedis) set(s *Store, id string, value any) Ref {
	r.Helper()
	return save(r, s, Entry{ID: id, Workflow: "wf", Value: value})[0]
}

// raw returns the stored bytes of an id, or with "<id>@<digest>" those of a previous version.
func (r rawRedis) raw(id string) string {
	r.Helper()
	raw, err := r.server.Get("temporal-redis:config:" + id)
	if err != nil {
		r.Fatal(err)
	}
	return raw
}

func (r rawRedis) setRaw(id, raw string) {
	r.Helper()
	if err := r.server.Set("temporal-redis:config:"+id, raw); err != nil {
		r.Fatal(err)
	}
}

func (r rawRedis) wantConfig(s *Store, key Key, wantJSON string) {
	r.Helper()
	config, err := s.Get(r.Context(), key)
	if err != nil || string(config.JSON()) != wantJSON {
		r.Fatalf("%v: got %s, %v; want %s", key, config.JSON(), err, wantJSON)
	}
}

func (r rawRedis) wantReadError(s *Store, key Key, want error) {
	r.Helper()
	config, err := s.Get(r.Context(), key)
	if !errors.Is(err, want) {
		r.Fatalf("%v: got %s, %v; want %v", key, config.JSON(), err, want)
	}
}
