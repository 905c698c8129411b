package locking

import (
	"context"
	"testing"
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
