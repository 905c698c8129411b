package deadlock

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func lock(name, workflowID string, waits ...Wait) Hold {
	return Hold{Resource: name, WorkflowID: workflowID, Waits: waits}
}

func permit(name string, number int, workflowID string, waits ...Wait) Hold {
	return Hold{Resource: name, IsLimit: true, Permit: number, WorkflowID: workflowID, Waits: waits}
}

func forLock(name string) Wait { return Wait{Resource: name} }

func forLimit(name string, permits int) Wait {
	return Wait{Resource: name, IsLimit: true, Permits: permits, Highest: permits}
}

func workflowsOf(holds []Hold) string {
	var ids []string
	for _, h := range holds {
		ids = append(ids, h.WorkflowID)
	}
	return strings.Join(ids, " ")
}

func TestFind(t *testing.T) {
	t.Parallel()
	lowered := Wait{Resource: "n", IsLimit: true, Permits: 2, Highest: 5}
	for name, test := range map[string]struct {
		holds []Hold
		want  []string
	}{
		"nothing": {},
		"opposite order": {
			holds: []Hold{lock("b", "B", forLock("a")), lock("a", "A", forLock("b"))},
			want:  []string{"A B, release A"},
		},
		"a child needs the parent's lock": {holds: []Hold{lock("a", "A", forLock("a"))}, want: []string{"A, release A"}},
		"a cycle of four": {
			holds: []Hold{lock("a", "A", forLock("c")), lock("b", "B", forLock("d")), lock("c", "C", forLock("b")), lock("d", "D", forLock("a"))},
			want:  []string{"A B C D, release A"},
		},
		"a chain":                         {holds: []Hold{lock("a", "A", forLock("b")), lock("b", "B", forLock("c")), lock("c", "C")}},
		"an unknown holder":               {holds: []Hold{lock("a", "A", forLock("b"))}},
		"a limit with the name of a lock": {holds: []Hold{lock("a", "A", forLimit("a", 1)), permit("b", 1, "B", forLock("b"))}},
		"one stuck wait of two": {
			holds: []Hold{lock("a", "A", forLock("c"), forLock("b")), lock("b", "B", forLock("a")), lock("c", "C")},
			want:  []string{"A B, release A"},
		},
		"chains behind a deadlock": {
			holds: []Hold{lock("a", "A", forLock("b")), lock("b", "B", forLock("c")), lock("c", "C", forLock("c"))},
			want:  []string{"C, release C"},
		},
		"a deadlock that also waits for another": {
			holds: []Hold{lock("a", "A", forLock("a"), forLock("b")), lock("b", "B", forLock("c")), lock("c", "C", forLock("c"))},
			want:  []string{"A, release A", "C, release C"},
		},
		"two cycles in one group": {
			holds: []Hold{lock("a", "A", forLock("b")), lock("b", "B", forLock("a"), forLock("c")), lock("c", "C", forLock("b"))},
			want:  []string{"A B C, release A B"},
		},
		"parents hold all permits": {
			holds: []Hold{permit("n", 2, "Q", forLimit("n", 2)), permit("n", 1, "P", forLimit("n", 2))},
			want:  []string{"P Q, release P"},
		},
		"one holder can finish": {holds: []Hold{permit("n", 1, "P", forLimit("n", 2)), permit("n", 2, "Q")}},
		"one holder can finish later": {
			holds: []Hold{permit("n", 1, "P", forLimit("n", 2)), permit("n", 2, "Q", forLock("a")), lock("a", "A")},
		},
		"one holder is behind another deadlock": {
			holds: []Hold{permit("n", 1, "P", forLimit("n", 2)), permit("n", 2, "Q", forLock("a")), lock("a", "A", forLock("a"))},
			want:  []string{"A, release A"},
		},
		"a free permit": {holds: []Hold{permit("n", 1, "P", forLimit("n", 2)), permit("n", 3, "Q", forLimit("n", 2))}},
		"a holder beyond the waiter's permits": {
			holds: []Hold{permit("n", 1, "P", forLimit("n", 1)), permit("n", 2, "Q")},
			want:  []string{"P, release P"},
		},
		"a lowered limit": {
			holds: []Hold{permit("n", 1, "O"), permit("n", 3, "P", lowered), permit("n", 4, "Q", lowered), permit("n", 5, "R", lowered)},
			want:  []string{"P Q R, release P Q"},
		},
		"a lock and a limit": {
			holds: []Hold{lock("a", "A", forLimit("n", 2)), permit("n", 1, "P", forLock("a")), permit("n", 2, "Q", forLock("a"))},
			want:  []string{"A P Q, release P"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			before := fmt.Sprint(test.holds)
			var got []string
			for _, group := range Find(test.holds) {
				got = append(got, workflowsOf(group.Holds)+", release "+workflowsOf(group.Release))
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("got %q; want %q", got, test.want)
			}
			if after := fmt.Sprint(test.holds); after != before {
				t.Errorf("the input has changed from %s to %s", before, after)
			}
		})
	}
}

func BenchmarkFind(b *testing.B) {
	const size = 5000
	var ring, parents []Hold
	for i := range size {
		ring = append(ring, lock(fmt.Sprint(i), "", forLock(fmt.Sprint((i+1)%size))))
		parents = append(parents, permit("n", i+1, "", forLimit("n", size)))
	}
	behind := append([]Hold{lock("0", "", forLock("0"))}, ring[1:]...)
	for name, holds := range map[string][]Hold{"ring": ring, "chain": ring[1:], "chain behind a deadlock": behind, "parents": parents} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				Find(holds)
			}
		})
	}
}
