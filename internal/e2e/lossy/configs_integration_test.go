//go:build integration

package lossy

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/compozy/temporal-redis/redisstate"
)

// readsSeeAllWrites gives each config one writer, which overwrites it with ever higher numbers. It checks that a read by id
// sees each write that has returned, and that every reference keeps its content.
func readsSeeAllWrites(t *trial) {
	store, err := redisstate.NewStore(t.connect(t.startRedis()), redisstate.Options{NearCacheBytes: -1})
	must(t, err)
	t.Cleanup(func() { _ = store.Close() })
	read := func(key redisstate.Key) (int, error) {
		config, err := store.Get(t.Context(), key)
		if err != nil {
			return 0, err
		}
		return strconv.Atoi(string(config.JSON()))
	}

	var saved sync.Map // the number of each reference
	var writes atomic.Int64
	for i := range 6 {
		id, number := fmt.Sprint("config", i), 0
		t.addClient(40, func() {
			number++
			refs, err := store.Set(t.Context(), redisstate.Entry{ID: id, Workflow: "w", Value: number})
			if err != nil {
				return
			}
			saved.Store(refs[0], number)
			writes.Add(1)
			if got, err := read(redisstate.ID(id)); got != number && !errors.Is(err, redisstate.ErrUnavailable) {
				t.Errorf("%s: got %d, %v, after the write of %d had returned", id, got, err, number)
			}
		})
	}
	t.run()
	t.wantSome("writes", writes.Load())
	for ref, want := range saved.Range {
		got, err := read(ref.(redisstate.Ref).Key())
		for errors.Is(err, redisstate.ErrUnavailable) { // the request took a broken connection
			got, err = read(ref.(redisstate.Ref).Key())
		}
		if got != want {
			t.Errorf("got %d, %v by the reference to %d", got, err, want)
		}
	}
}
