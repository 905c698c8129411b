package locking

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/locklist"
	"github.com/compozy/temporal-redis/internal/keys"
)

const (
	// scanCount is the COUNT of SCAN: about how many keys Redis examines per reply.
	scanCount = 1000
	// If a scan takes longScan or more, the locks that it found are read a second time. See keyScan.namesToReadAgain.
	longScan = time.Second
)

// keyScan finds the names of all locks and permits, in one pass over the keys of each server.
type keyScan struct {
	space    keys.Space
	progress *locklist.Progress // may be nil

	mu      sync.Mutex // all servers are scanned concurrently
	found   locklist.Names
	wasLong bool
}

// addServer scans the keys of one server.
func (s *keyScan) addServer(ctx context.Context, server redis.UniversalClient) error {
	started := time.Now()
	for cursor := uint64(0); ; {
		next, err := s.step(ctx, server, cursor)
		if err != nil {
			return err
		}
		if next == 0 {
			break
		}
		cursor = next
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wasLong = s.wasLong || time.Since(started) >= longScan
	return nil
}

// step sends one SCAN. It returns the next cursor, or 0 after the last step.
func (s *keyScan) step(ctx context.Context, server redis.UniversalClient, cursor uint64) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	matches, next, err := server.Scan(ctx, cursor, s.space.LeasePattern(), scanCount).Result()
	if err != nil {
		return 0, err
	}
	if s.progress != nil && next != 0 {
		if cursor == 0 {
			s.progress.Total.Add(server.DBSize(ctx).Val())
		}
		s.progress.Scanned.Add(scanCount)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range matches {
		if name, ok := s.nameOf(key); ok {
			s.found[name] = true
		}
	}
	return next, nil
}

// nameOf returns the name in the key of a lock or a permit.
func (s *keyScan) nameOf(key string) (locklist.Name, bool) {
	if resource, ok := s.space.LockResource(key); ok {
		return locklist.Name{Resource: resource}, true
	}
	if queue, permit, ok := s.space.TaskQueues().PlaceOf(key); ok {
		return locklist.Name{Resource: queue, Permit: permit, TaskQueue: true}, true
	}
	resource, permit, ok := s.space.PlaceOf(key)
	return locklist.Name{Resource: resource, Permit: permit}, ok
}

// names returns the names that have been found so far, on any server.
func (s *keyScan) names() locklist.Names {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.found)
}

// namesToReadAgain returns the names that were found, and the other permits of their limits. It takes the sizes of the
// limits from held.
//
// During a long scan, the holders of a busy limit move from permit to permit, and the masters finish at different
// times. Without a second read, a limit with half of its permits in use would be listed with a quarter.
func (s *keyScan) namesToReadAgain(held []Held) locklist.Names {
	names := s.names()
	sizes := make(map[locklist.Name]int) // the number of permits of each limit; the keys have Permit set to noPermit
	grow := func(limit locklist.Name, size int) {
		limit.Permit = noPermit
		sizes[limit] = max(sizes[limit], size)
	}
	for name := range names {
		grow(name, name.Permit)
	}
	for _, h := range held {
		grow(h.name(), h.Places)
	}

	smallestFirst := func(a, b locklist.Name) int { return cmp.Compare(sizes[a], sizes[b]) }
	for _, limit := range slices.SortedFunc(maps.Keys(sizes), smallestFirst) {
		limit.Permit = sizes[limit]
		names.AddPermitsUpTo(limit)
	}
	return names
}
