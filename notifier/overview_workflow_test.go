package notifier

import "testing"

// Each call of Append, and so each token of a stream, has a source of its own. An overview must not remember them all.
func TestOverview_does_not_grow_with_each_appended_event(t *testing.T) {
	t.Parallel()
	p := newOverviewTest(t).publisher
	w := listedWorkflow{numbers: make(numbers)}
	isNew := func(e *entry) bool { return len(w.takeEntry(e, w.at.id+1, 0)) > 0 }
	queued := &entry{Event: progress("w", "upload"), Source: "worker", Number: 2}
	isNew(queued)
	for i := range 3 * maxSources {
		appended, err := p.batchOf(progress("w", "agent"), maxDataBytes)
		must(t, err)
		if !isNew(appended.entries[0]) {
			t.Fatalf("event %d was dropped", i)
		}
		if isNew(appended.entries[0]) || isNew(queued) {
			t.Fatalf("a duplicate was delivered after event %d", i)
		}
	}
	if len(w.numbers) > maxSources {
		t.Errorf("got %d sources; want at most %d", len(w.numbers), maxSources)
	}
}
