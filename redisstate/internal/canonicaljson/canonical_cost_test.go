package canonicaljson

import (
	"strings"
	"testing"
)

// Otherwise each of the objects around a large value would copy it.
func TestCanonical_leaves_only_large_objects_to_be_sorted_at_the_end(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]int{1: 0, maxSortedInPlace: 2} {
		w := writer{in: []byte(`{"b":{"b":"` + strings.Repeat("x", size) + `","a":1},"a":1}`)}
		if err := w.value(); err != nil || len(w.unsorted) != want {
			t.Errorf("around %d bytes: got %d unsorted objects, %v; want %d", size, len(w.unsorted), err, want)
		}
	}
}
