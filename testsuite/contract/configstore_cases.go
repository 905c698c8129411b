package contract

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/redisstate"
)

// currentA is the key of whatever content the config "a" has now.
var currentA = redisstate.ID("a")

// defaultTTL is the TTL argument that selects the default: the store's TTL, or the TTL that the config was saved with.
const defaultTTL = 0

func keepsContent(tb testing.TB, b ConfigStoreBackend) {
	const text = `{"big":9223372036854775807,"deep":[[[{"x":[]}]]],"e":1e400,"half":3.5,"s":"\u0000\" \\ / 😀 \ud800 é","z":-0.0}`
	writer := b.open(tb)
	saved := writer.set(redisstate.Entry{ID: "a", Workflow: "wf-1", Value: []byte("\n " + text)})
	for _, reader := range []testStore{writer, b.open(tb)} {
		for _, key := range []redisstate.Key{currentA, saved} {
			config, err := reader.Get(tb.Context(), key)
			must(tb, err)
			wantEqual(tb, "key", config.Ref.Key(), saved)
			wantEqual(tb, "workflow", config.Workflow, "wf-1")
			wantEqual(tb, "content", string(config.JSON()), text)
		}
	}
}

func keepsOverwritten(tb testing.TB, b ConfigStoreBackend) {
	writer, other := b.open(tb), b.openWithoutMemory(tb)
	saved := make(map[version]redisstate.Key)
	for _, current := range []version{0, 1, 2, 3, 4, 0, 1, 2, 3, 4, 0, 1} {
		key := writer.save("a", current)
		if earlier, ok := saved[current]; ok {
			wantEqual(tb, "key of repeated content", key, earlier)
		}
		saved[current] = key

		for _, reader := range []testStore{writer, other} {
			reader.wantConfig(currentA, current)
			for v, key := range saved {
				reader.wantConfig(key, v)
			}
		}
	}
}

// keepsContentUnderWriters has several writers overwrite one config concurrently. Each writer's references must return
// the content that this writer saved.
func keepsContentUnderWriters(tb testing.TB, b ConfigStoreBackend) {
	const writers, rounds = 8, 15
	var keys [writers * rounds]redisstate.Key // by version
	var all sync.WaitGroup
	for w := range writers {
		writer, reader := b.open(tb), b.openWithoutMemory(tb)
		all.Go(func() {
			for round := range rounds {
				v := version(w*rounds + round)
				key, err := writeAndReadBack(tb.Context(), writer, reader, v)
				if err != nil {
					tb.Errorf("version %d: %v", v, err)
					return
				}
				keys[v] = key
			}
		})
	}
	all.Wait()

	reader := b.open(tb)
	for v, key := range keys {
		reader.wantConfig(key, version(v))
	}
}

// writeAndReadBack saves a version of the config "a". It returns an error if its key then returns
// different content.
func writeAndReadBack(ctx context.Context, writer, reader Store, v version) (redisstate.Key, error) {
	refs, err := writer.Set(ctx, redisstate.Entry{ID: "a", Workflow: testWorkflow, Value: v.content()})
	if err != nil {
		return redisstate.Key{}, fmt.Errorf("set: %w", err)
	}
	key := refs[0].Key()
	config, err := reader.Get(ctx, key)
	switch {
	case errors.Is(err, redisstate.ErrNotFound): // it may be missing for a moment while another writer overwrites it
	case err != nil:
		return key, fmt.Errorf("get: %w", err)
	case !bytes.Equal(config.JSON(), v.content()):
		return key, fmt.Errorf("its reference gave %s", config.JSON())
	}
	return key, nil
}

func keepsIDsApart(tb testing.TB, b ConfigStoreBackend) {
	const workflow = "w{}:*\n"
	const oldVersion = version(-1)
	writer, reader := b.open(tb), b.open(tb)
	overwritten := writer.save("a", oldVersion)
	ids := []string{
		"a", "A", "a ", "a\x00", "a:b", "a%3Ab", "a%253Ab", "a:b@c", "a@" + string(overwritten.Digest), "a/b\\c",
		"{}:*?[]", "line\nbreak", "%25", "ключ-鍵-🔑", " ", ".", "\x00", "\"'`", strings.Repeat("x", 1024), strings.Repeat("{", 1024),
	}
	keys := make([]redisstate.Key, len(ids))
	for i, id := range ids {
		keys[i] = writer.saveFor(workflow, id, version(i))
		must(tb, writer.SetMetadata(tb.Context(), id, []byte(id), defaultTTL))
	}

	for i, id := range ids {
		reader.wantConfig(redisstate.ID(id), version(i))
		reader.wantConfig(keys[i], version(i))
	}
	reader.wantMetadata(ids...)
	reader.wantConfig(overwritten, oldVersion)
	digestOfAnotherID := redisstate.Key{ID: "b", Digest: overwritten.Digest}
	reader.wantMissing(redisstate.ID("b"), digestOfAnotherID)
	reader.wantIDs(redisstate.Scope{Workflow: workflow}, ids...)
	reader.wantIDs(ofAllWorkflows, ids...)
}

// Overwritten content and metadata are not listed. A config belongs to the workflow that has saved it last.
func listsScopes(tb testing.TB, b ConfigStoreBackend) {
	writer, reader := b.open(tb), b.open(tb)
	must(tb, writer.SetMetadata(tb.Context(), "builds", nil, defaultTTL))
	for _, workflow := range []string{"three", "two", "two"} {
		for i, id := range []string{"build:1", "build*", "builder", "b?"} {
			writer.saveFor(workflow, id, version(i))
			writer.saveFor(workflow, id, version(i+1))
		}
	}
	writer.saveFor("one", "build:1", v1) // the content stays the same

	for scope, want := range map[redisstate.Scope][]string{
		{}:                                 {"build:1", "build*", "builder", "b?"},
		{Workflow: "one"}:                  {"build:1"},
		{Workflow: "two"}:                  {"build*", "builder", "b?"},
		{Workflow: "three"}:                nil,
		{Workflow: "two", Prefix: "build"}: {"build*", "builder"},
		{Prefix: "build"}:                  {"build:1", "build*", "builder"},
		{Prefix: "build*"}:                 {"build*"},
		{Prefix: "b?"}:                     {"b?"},
	} {
		reader.wantIDs(scope, want...)
	}
}

func deletesByIDAndDigest(tb testing.TB, b ConfigStoreBackend) {
	s := b.open(tb)
	removeOne := func(keys ...redisstate.Key) {
		tb.Helper()
		wantEqual(tb, "deleted configs", s.remove(keys...), 1)
		wantEqual(tb, "deleted configs of a second call", s.remove(keys...), 0)
	}
	old := s.save("a", v1)
	current := s.save("a", v2)

	removeOne(currentA, redisstate.ID("missing"))
	for _, reader := range []testStore{s, b.open(tb)} {
		reader.wantMissing(currentA, current, old)
		reader.wantIDs(ofTestWorkflow)
	}

	s.save("a", v1)
	s.save("a", v2)
	removeOne(old)
	for _, reader := range []testStore{s, b.open(tb)} {
		reader.wantMissing(old)
		reader.wantConfig(currentA, v2)
	}

	removeOne(current)
	b.open(tb).wantMissing(currentA, current)
}

func writesAllOrNothing(tb testing.TB, b ConfigStoreBackend) {
	const maxBytes = 200
	s := b.openWith(tb, redisstate.Options{MaxConfigBytes: maxBytes})
	good := redisstate.Entry{ID: "good", Workflow: testWorkflow, Value: 1}
	for want, invalid := range map[error][]redisstate.Entry{
		redisstate.ErrInvalidKey: {
			{Value: 1},
			{ID: strings.Repeat("x", 1025), Value: 1},
			{ID: "\xff\xfe", Value: 1},
			{ID: "a", Workflow: "\xff", Value: 1},
		},
		redisstate.ErrInvalidValue: {
			{ID: "a"},
			{ID: "a", Value: []byte("not json")},
			{ID: "a", Value: []byte(`{"a":1,"b":2,"a":3}`)},
			{ID: "a", Value: make(chan int)},
			{ID: "a", Value: map[string]any{"a": "\xff"}}, // encoding/json would replace it
			{ID: "a", Value: 1, TTL: -1},
		},
		redisstate.ErrTooLarge: {
			{ID: "a", Value: strings.Repeat("x", maxBytes-1)}, // its quotes make it one byte too long
		},
	} {
		for _, entry := range invalid {
			refs, err := s.Set(tb.Context(), good, entry, good)
			wantErr(tb, fmt.Sprintf("%.60v", entry), err, want)
			wantEqual(tb, "refs", refs, nil)
		}
	}
	s.wantIDs(ofAllWorkflows)
	s.wantIDs(ofTestWorkflow)
}

func rejectsInvalidKeys(tb testing.TB, b ConfigStoreBackend) {
	ctx := tb.Context()
	s := b.open(tb)
	wantInvalid := func(what string, err error) {
		tb.Helper()
		wantErr(tb, what, err, redisstate.ErrInvalidKey)
	}
	kept := s.save("kept", v1)

	for _, bad := range []redisstate.Key{{}, redisstate.ID("\xff"), {ID: "kept", Digest: "sha256:"}, {ID: "kept", Digest: kept.Digest + "0"}} {
		wantInvalid("get", errOf(s.Get(ctx, bad)))
		wantInvalid("get many", errOf(s.GetMany(ctx, kept, bad)))
		wantInvalid("delete", errOf(s.Delete(ctx, kept, bad)))
		wantInvalid("extend", errOf(s.Extend(ctx, 2*shortTTL, kept, bad)))
		wantInvalid("TTL", errOf(s.TTL(ctx, bad)))
	}
	wantInvalid("set metadata", s.SetMetadata(ctx, "", nil, defaultTTL))
	wantInvalid("metadata", errOf(s.Metadata(ctx, "")))
	wantInvalid("extend workflow", errOf(s.ExtendWorkflow(ctx, "", 2*shortTTL)))
	wantInvalid("delete workflow", errOf(s.DeleteWorkflow(ctx, "")))
	s.wantTTL(shortTTL, kept)
}

func expires(tb testing.TB, b ConfigStoreBackend) {
	s := b.open(tb)
	old := s.set(redisstate.Entry{ID: "a", Workflow: testWorkflow, Value: v1.content(), TTL: 4 * shortTTL})
	current := s.save("a", v2) // with the store's TTL
	s.wantTTL(4*shortTTL, old)
	s.wantTTL(shortTTL, current, currentA)

	b.Pass(tb, 2*shortTTL)
	reader := b.open(tb)
	reader.wantMissing(currentA, current)
	reader.wantIDs(ofTestWorkflow)
	reader.wantConfig(old, v1)

	b.Pass(tb, 3*shortTTL)
	b.open(tb).wantMissing(old)
}

// extendsByUse checks that saving or reading a config extends it by the config's own TTL, and not by the reader's.
func extendsByUse(tb testing.TB, b ConfigStoreBackend) {
	s := b.open(tb)
	saved := s.save("saved", v1)
	read := s.save("read", v1)
	unused := s.save("unused", v1)

	b.Pass(tb, shortTTL*3/4)
	s.save("saved", v1)
	reader := b.openWith(tb, redisstate.Options{TTL: 8 * shortTTL})
	reader.wantConfig(read, v1)
	testinfra.Eventually(tb, "a read extends the TTL", func() bool {
		left, err := s.TTL(tb.Context(), read)
		return err == nil && left > shortTTL/2
	})
	s.wantTTL(shortTTL, saved, read)
	s.wantTTL(shortTTL/4, unused)

	b.Pass(tb, shortTTL/2)
	s.wantIDs(ofTestWorkflow, "saved", "read")
}

// Overwritten content also belongs to the workflow. A config that another workflow has saved since
// does not, although ExtendWorkflow may extend it.
func extendsAndDeletesWorkflow(tb testing.TB, b ConfigStoreBackend) {
	s := b.open(tb)
	old := s.save("a", v1)
	current := s.save("a", v2)
	s.save("moved", v1)
	moved := s.saveFor("other", "moved", v1)
	unrelated := s.saveFor("other", "unrelated", v1)
	b.Pass(tb, shortTTL/2)

	wantEqual(tb, "extended configs of the workflow", s.extendWorkflow(testWorkflow, 4*shortTTL), 1)
	wantEqual(tb, "extended contents", s.extend(2*shortTTL, old, current, redisstate.ID("missing")), 2)
	s.wantTTL(4*shortTTL, old, current) // the second call has not shortened it
	s.wantTTL(shortTTL/2, unrelated)
	wantEqual(tb, "configs extended by their own TTL", s.extend(defaultTTL, unrelated), 1)
	s.wantTTL(shortTTL, unrelated)

	wantEqual(tb, "deleted configs of the workflow", b.open(tb).removeWorkflow(testWorkflow), 1)
	wantEqual(tb, "deleted configs of a second call", s.removeWorkflow(testWorkflow), 0)
	reader := b.open(tb)
	reader.wantMissing(old, current)
	reader.wantConfig(moved, v1)
	reader.wantIDs(ofAllWorkflows, "moved", "unrelated")
}

func keepsMetadata(tb testing.TB, b ConfigStoreBackend) {
	ctx := tb.Context()
	writer, reader := b.open(tb), b.open(tb)
	writer.save("a", v1) // a config with the same name
	for _, name := range []string{"a", "b", "\x00\n"} {
		must(tb, writer.SetMetadata(ctx, name, []byte("overwritten"), 4*shortTTL))
		must(tb, writer.SetMetadata(ctx, name, []byte(name), defaultTTL))
		reader.wantMetadata(name)
	}

	wantEqual(tb, "deleted metadata", writer.removeMetadata("a", "missing"), 1)
	wantErr(tb, "deleted metadata", errOf(reader.Metadata(ctx, "a")), redisstate.ErrNotFound)
	reader.wantConfig(currentA, v1)
	wantEqual(tb, "deleted configs", writer.remove(currentA, redisstate.ID("b")), 1)
	reader.wantMetadata("b")

	must(tb, writer.SetMetadata(ctx, "long", []byte("long"), 4*shortTTL))
	b.Pass(tb, 2*shortTTL)
	reader.wantMetadata("long")
	wantErr(tb, "expired metadata", errOf(reader.Metadata(ctx, "b")), redisstate.ErrNotFound)
}

// The source has version 1 of every config except "none".
func regenerates(tb testing.TB, b ConfigStoreBackend) {
	var loads atomic.Int64
	source := redisstate.SourceFunc(func(_ context.Context, key redisstate.Key) (redisstate.Entry, error) {
		loads.Add(1)
		if key.ID == "none" {
			return redisstate.Entry{}, fmt.Errorf("no row: %w", redisstate.ErrNotFound)
		}
		return redisstate.Entry{Workflow: testWorkflow, Value: v1.content(), TTL: 2 * shortTTL}, nil
	})
	inSource := b.open(tb).save("a", v1)
	notInSource := b.open(tb).save("a", v2)

	for _, key := range []redisstate.Key{currentA, inSource} {
		b.Flush(tb)
		loads.Store(0)
		s := b.openWith(tb, redisstate.Options{Source: source})
		s.wantConfig(key, v1)
		s.wantConfig(key, v1)
		wantEqual(tb, "loads for two reads", loads.Load(), 1)
		withoutSource := b.open(tb) // finds what s has saved
		withoutSource.wantConfig(key, v1)
		withoutSource.wantTTL(2*shortTTL, key)
	}

	s := b.openWith(tb, redisstate.Options{Source: source})
	_, err := s.Get(tb.Context(), notInSource)
	wantErr(tb, "other content", err, redisstate.ErrSourceMismatch)
	wantErr(tb, "other content", err, redisstate.ErrNotFound)

	found, err := s.GetMany(tb.Context(), inSource, redisstate.ID("b"), redisstate.ID("c"), redisstate.ID("none"))
	must(tb, err)
	wantEqual(tb, "number of configs", len(found), 3)
}
