package redisstate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
)

// Another program may have written over a value, or a person copied one by hand.
func TestReads_return_readable_configs_and_errors_for_damaged_ones(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	s := r.openStore(Options{})
	good := r.set(s, "good", 1).Key()
	old := r.set(s, "a", 1).Key()
	r.set(s, "a", 2)
	raw := r.raw("good")
	r.setRaw("text", "hello")
	r.setRaw("cut", raw[:len(raw)-1])
	r.setRaw("newer", string(raw[0]+1)+raw[1:])   // the first byte is the version
	r.setRaw("a@"+string(old.Digest), r.raw("a")) // content 2 under the digest of content 1
	if _, err := r.server.Push("temporal-redis:config:list", "something"); err != nil {
		t.Fatal(err)
	}
	for key, want := range map[Key]error{
		ID("text"): ErrCorrupt, ID("cut"): ErrCorrupt, ID("newer"): ErrNewerFormat, old: ErrCorrupt, ID("list"): ErrWrongType,
		{ID: "text", Digest: good.Digest}: ErrCorrupt,
	} {
		_, err := s.Get(t.Context(), key)
		wantError(t, key.ID, err, want, `(config "`+key.ID+`")`)
		found, err := s.GetMany(t.Context(), good, key)
		if !errors.Is(err, want) || len(found) != 1 || string(found[good].JSON()) != "1" {
			t.Errorf("%v: got %v, %v; want the readable config and %v", key, found, err, want)
		}
	}
	r.set(s, "text", 1) // repairs it
	r.wantConfig(s, ID("text"), "1")
}

func TestMetadata_names_the_value_that_is_damaged(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	s := r.openStore(Options{})
	must(t, r.server.Set(s.space.Metadata("bad"), "hello"))
	wantError(t, "metadata", errorOf(s.Metadata(t.Context(), "bad")), ErrCorrupt, `(metadata "bad")`)
}

func TestSession_returns_readable_values_and_an_error_for_the_others(t *testing.T) {
	t.Parallel()
	const key = "temporal-redis:session:execution"
	server, ctx := newServer(t), t.Context()
	s := openSession(t, newSessions(t, newClient(t, server), quiet()), "execution")
	must(t, s.Set(ctx, "good", 1))
	server.HSet(key, "bad", "hello")
	_, err := s.Get(ctx, "bad")
	wantError(t, "get", err, ErrCorrupt, `(session "bad")`)
	all, err := s.All(ctx)
	wantError(t, "all", err, ErrCorrupt, `(session "bad")`)
	if len(all) != 1 || string(all["good"].JSON()) != "1" {
		t.Errorf("got %v; want the readable value", all)
	}
	if err := s.Set(ctx, "bad", 2); err != nil { // repairs it
		t.Error(err)
	}
	if all, err := s.All(ctx); err != nil || len(all) != 2 {
		t.Errorf("got %v, %v; want both values", all, err)
	}

	server.Del(key)
	must(t, server.Set(key, "a string"))
	_, err = s.Get(ctx, "good")
	wantError(t, "get from a string", err, ErrWrongType)
	wantError(t, "set in a string", s.Set(ctx, "good", 1), ErrWrongType)
	if err := errors.Join(s.Drop(ctx), s.Set(ctx, "good", 1)); err != nil {
		t.Errorf("after Drop: got %v; want a new session", err)
	}
}

func TestCounters_report_invalid_numbers(t *testing.T) {
	t.Parallel()
	const key = "temporal-redis:@counters"
	server, ctx := newServer(t), t.Context()
	c := newCounters(t, newClient(t, server))
	if _, err := c.Incr(ctx, "good", 1); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"s3cret", "1e", "nan", "--1"} {
		server.HSet(key, "bad", text, "Not a name", "1") // another program's
		now, err := c.Snapshot(ctx)
		wantError(t, text, err, ErrCorrupt)
		if strings.Contains(fmt.Sprint(err), text) || len(now.Counters) != 1 || now.Counters["good"] != 1 {
			t.Errorf("got %v, %v; want the valid number, and an error without the value", now, err)
		}
	}
	server.Del(key)
	must(t, server.Set(key, "a string"))
	if _, err := c.Incr(ctx, "good", 1); !errors.Is(err, ErrWrongType) || errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("got %v; want only ErrWrongType", err)
	}
}

func TestGauges_report_invalid_numbers(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	c := newCounters(t, newClient(t, server))
	for _, text := range []string{"text", "nan", "inf"} {
		server.HSet(c.space.Gauges(), "bad", text)
		wantError(t, text, errorOf(c.Snapshot(t.Context())), ErrCorrupt)
	}
}

func TestMetadata_with_a_malformed_TTL_is_corrupt(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	s := r.openStore(Options{})
	for name, body := range map[string][]byte{"truncated": {0x80}, "huge": binary.AppendUvarint(nil, math.MaxUint64)} {
		must(t, r.server.Set(s.space.Metadata(name), string(s.envelope.Seal(metadataFamily, name, body))))
		wantError(t, name, errorOf(s.Metadata(t.Context(), name)), ErrCorrupt)
	}
}

func TestSet_does_not_replace_a_previous_version_with_a_damaged_copy(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	s := r.openStore(Options{NearCacheBytes: noNearCache})
	ref := r.set(s, "a", 1)
	raw := r.raw("a")
	r.set(s, "a", 2)
	r.setRaw("a", raw[:len(raw)-1]+"7")
	r.set(s, "a", 3)
	r.wantConfig(s, ref.Key(), "1")
}
