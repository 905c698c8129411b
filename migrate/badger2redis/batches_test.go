package main

import (
	"testing"
)

func TestBatches_are_bounded_in_entries_and_in_bytes(t *testing.T) {
	t.Parallel()
	const entries = batchEntries + 1
	from, err := openDirectory(writeMany(t, entries))
	must(t, err)
	defer func() { must(t, from.close()) }()
	for batchBytes, want := range map[int]int{maxBatchBytes: 2, 1: entries} {
		batches := make(chan []entry, 2*entries)
		must(t, split(t.Context(), from, batchBytes, batches))
		if len(batches) != want {
			t.Errorf("got %d batches for a limit of %d bytes; want %d", len(batches), batchBytes, want)
		}
	}
}
