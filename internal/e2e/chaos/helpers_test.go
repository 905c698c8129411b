//go:build integration && chaos

package chaos

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

var bg = context.Background()

// must and check end the round if the test itself has a problem. Unlike t.Fatal, they work in any goroutine.
func must[T any](v T, err error) T { check(err); return v }

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// each calls do for all items concurrently.
func each[T any](items []T, do func(T)) {
	var group sync.WaitGroup
	for _, item := range items {
		group.Go(func() { do(item) })
	}
	group.Wait()
}

// raiseTo sets n to value, unless n is higher.
func raiseTo(n *atomic.Int32, value int32) {
	for old := n.Load(); old < value; old = n.Load() {
		n.CompareAndSwap(old, value)
	}
}

// within reports whether ok becomes true in time.
func within(limit time.Duration, ok func() bool) bool {
	for end := time.Now().Add(limit); !ok(); sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

func await(what string, ok func() bool) {
	if !within(2*time.Minute, ok) {
		panic("timed out waiting for " + what)
	}
}

func sleep(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // faults and work take real time
}
