package locking

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestPending_releases_for_an_unavailable_master_are_bounded(t *testing.T) {
	t.Parallel()
	o := leftovers{background: newBackground(), ids: make(map[any]bool)}
	isBack, released := make(chan struct{}), 0
	for id := range maxLeftovers + 1 {
		o.add(id, func(context.Context) error {
			<-isBack
			released++
			return nil
		})
	}
	close(isBack)
	o.tasks.Wait()
	if released != maxLeftovers {
		t.Errorf("got %d releases; want %d", released, maxLeftovers)
	}
}

func TestLeftovers_are_released_quickly_by_a_master_that_often_responds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const locks = 100
		o := &leftovers{background: newBackground(), ids: make(map[any]bool)}
		started, requests := time.Now(), 0
		for id := range locks {
			o.add(id, func(context.Context) error {
				if requests++; requests%2 == 1 {
					return wrap("release", io.EOF)
				}
				return nil
			})
		}
		o.tasks.Wait()
		if took := time.Since(started); took > 2*locks*firstDelay {
			t.Errorf("the releases took %v; want only the shortest pause after each failure", took)
		}
	})
}
