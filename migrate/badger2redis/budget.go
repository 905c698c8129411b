package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/compozy/temporal-redis/internal/memory"
)

// These constants are fractions of the memory that is free on a master before the copy. Only memory below
// memory.HoldFrom counts as free, because workers stop publishing events at that threshold. So a copy may use 76 % of
// an empty Redis, and 4 % of a Redis that is 90 % full of old events.
const (
	roomShare = 0.8 // a copy that needs more does not start
	stopShare = 0.9 // a running copy stops at this share, which it reaches if others write too or the estimate was too low
)

var errNoRoom = errors.New("the copy does not fit into the memory of Redis")

// budget compares the memory that a copy needs with the room on each master.
type budget struct {
	to      *destination
	mu      sync.Mutex               // guards the counters that the add method updates
	masters map[string]*masterBudget // by address
	entries int                      // how many entries need memory
}

// masterBudget is the part of a budget for one master, in bytes.
type masterBudget struct {
	Address string `json:"address"`
	Limit   int64  `json:"limit_bytes"` // 0 if unknown
	Room    int64  `json:"room_bytes"`
	Needed  int64  `json:"needed_bytes"`

	stopAt int64 // the memory in use at which the copy stops
}

// newBudget reads the room on each master.
func newBudget(ctx context.Context, to *destination) (*budget, error) {
	usages, err := to.readMemory(ctx)
	if err != nil {
		return nil, err
	}
	b := &budget{to: to, masters: make(map[string]*masterBudget)}
	for address, usage := range usages {
		free := float64(max(usage.Bytes(memory.HoldFrom)-usage.Used, 0))
		b.masters[address] = &masterBudget{
			Address: address, Limit: usage.Limit, Room: int64(roomShare * free), stopAt: usage.Used + int64(stopShare*free),
		}
	}
	return b, nil
}

// add adds an entry's estimated memory to the total for its master. valueBytes is the size of the value after
// compression. It is safe for concurrent use.
func (b *budget) add(ctx context.Context, e entry, valueBytes int) error {
	key := b.to.keyOf(e)
	address, err := b.to.masterOf(ctx, key)
	if err != nil {
		return err
	}
	master := b.masters[address]
	if master == nil {
		return errors.New("the masters of the Cluster have changed")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	master.Needed += b.to.memoryOf(key, valueBytes)
	b.entries++
	return nil
}

// reset forgets the entries.
func (b *budget) reset() {
	b.entries = 0
	for _, master := range b.masters {
		master.Needed = 0
	}
}

func (b *budget) list() (masters []masterBudget) {
	for _, address := range slices.Sorted(maps.Keys(b.masters)) {
		masters = append(masters, *b.masters[address])
	}
	return masters
}

// knownLimits returns the number of masters whose limit is known.
func (b *budget) knownLimits() (n int) {
	for _, master := range b.masters {
		if master.Limit > 0 {
			n++
		}
	}
	return n
}

// batchBytes returns the size of a batch. Requests and replies in flight take memory in Redis too, which could make it
// evict keys. So all batches together get a small share of the lowest limit.
func (b *budget) batchBytes() int {
	const share = 0.02
	size := maxBatchBytes
	for _, master := range b.masters {
		if master.Limit > 0 {
			size = min(size, int(share*float64(master.Limit))/writers)
		}
	}
	return size
}

// checkNeed returns errNoRoom unless the entries fit on each master.
func (b *budget) checkNeed() error {
	var tightest *masterBudget
	fitting := 1.0 // the share of the entries that fits
	for _, master := range b.masters {
		if share := float64(master.Room) / float64(master.Needed); master.Limit > 0 && master.Needed > 0 && share < fitting {
			tightest, fitting = master, share
		}
	}
	if tightest == nil {
		return nil
	}
	const margin = 0.9 // entries differ in size
	return fmt.Errorf("%w: %s. %s; about %.0f entries fit", errNoRoom, tightest, remedies, math.Floor(margin*fitting*float64(b.entries)))
}

const remedies = "Raise maxmemory, set REDIS_COMPRESSION=zstd, or copy only recent entries with --newest"

// checkUse reads the memory, and returns errNoRoom if the copy has to stop.
func (b *budget) checkUse(ctx context.Context) error {
	usages, _ := b.to.readMemory(ctx) // ignore the error: in an outage, the next write fails and reports it
	for address, usage := range usages {
		stopAt := usage.Bytes(memory.HoldFrom) // the fallback for a master that is new since a failover, or whose limit has changed
		if master := b.masters[address]; master != nil && master.Limit == usage.Limit {
			stopAt = master.stopAt
		}
		if usage.Limit > 0 && usage.Used > stopAt {
			return fmt.Errorf("%w: it has stopped because %s uses %s of %s, and the workers need the rest. %s; then run it again",
				errNoRoom, address, megabytes(usage.Used), megabytes(usage.Limit), remedies)
		}
	}
	return nil
}

func (m masterBudget) String() string {
	need := fmt.Sprintf("about %s needed on %s", megabytes(m.Needed), m.Address)
	if m.Limit == 0 {
		return need + ", whose limit is unknown"
	}
	return fmt.Sprintf("%s, which has room for %s of its %s", need, megabytes(m.Room), megabytes(m.Limit))
}

func megabytes(bytes int64) string { return fmt.Sprintf("%.1f MB", float64(bytes)/(1<<20)) }
