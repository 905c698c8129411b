package redisstate

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

var noKey = EncryptionKey{ID: "none"}

func TestKeyRing_does_not_encrypt_if_its_first_entry_is_the_word_none(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	key := testKey("none") // a real key may have this id too
	keys, err := ParseEncryptionKeys("none\r\nnone:" + base64.StdEncoding.EncodeToString(key.Key))
	must(t, err)
	o := quiet()
	o.Keys = ringOf(t, keys...)
	keyless, first, second := r.openStore(Options{}), r.openStore(o), r.openStore(Options{Keys: ringOf(t, key, noKey)})

	plain, encrypted := r.set(first, "plain", 1).Key(), r.set(second, "encrypted", 2).Key()
	r.wantConfig(keyless, plain, "1")
	r.wantReadError(keyless, encrypted, ErrUnknownKey)
	r.wantConfig(first, plain, "1")
	r.wantConfig(first, encrypted, "2")
	if got := testutil.ToFloat64(metricsOf(t, o.Registerer).KeyUses.WithLabelValues("none", "plain")); got != 1 {
		t.Errorf("got %v reads of plain text; want 1", got)
	}
}

func TestKeyRing_writes_no_plain_text_by_mistake(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"none:", "None", "2026-06"} {
		wantError(t, text, errorOf(ParseEncryptionKeys(text)), ErrInvalidOptions, "malformed")
	}
	wantError(t, "another id", errorOf(NewKeyRing(EncryptionKey{ID: "a"})), ErrInvalidOptions, "0 bytes")
	wantError(t, "none twice", errorOf(NewKeyRing(noKey, noKey)), ErrInvalidOptions, "twice")
	wantError(t, "an empty secret", errorOf(NewKeyRing(EncryptionKey{ID: "none", Key: []byte{}})), ErrInvalidOptions, "0 bytes")

	o := Options{URL: "embedded://", RequireEncryption: true, Keys: ringOf(t, testKey("a"), noKey)}
	wantError(t, "the options", o.Validate(), ErrInvalidOptions, "RequireEncryption")
	must(t, o.Keys.Replace(testKey("a")))
	r := newRawRedis(t)
	strict := r.openStore(o)
	wantError(t, "Replace", o.Keys.Replace(noKey, testKey("a")), ErrInvalidOptions, "RequireEncryption")
	r.wantConfig(strict, r.set(strict, "id", 1).Key(), "1")
}

func TestSource_restores_a_config_that_is_rejected_as_unencrypted(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		isByID         bool
		inSource, want string // want is empty if the config stays rejected
		savedMeanwhile string
	}{
		"by reference":          {inSource: "plain", want: "plain"},
		"by id":                 {isByID: true, inSource: "other", want: "other"},
		"another writer wins":   {isByID: true, inSource: "other", savedMeanwhile: "newer", want: "newer"},
		"the Source mismatches": {inSource: "other"},
		"the Source lacks it":   {isByID: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRawRedis(t)
			o := Options{Keys: ringWithIDs(t, "a"), RequireEncryption: true}
			withoutSource := r.openStore(o)
			o.Source = SourceFunc(func(context.Context, Key) (Entry, error) {
				if test.savedMeanwhile != "" {
					r.set(withoutSource, "id", test.savedMeanwhile)
				}
				if test.inSource == "" {
					return Entry{}, ErrNotFound
				}
				return Entry{Value: test.inSource}, nil
			})
			ref := r.set(r.openStore(Options{}), "id", "plain")
			key := ref.Key()
			if test.isByID {
				key = ID("id")
			}

			if test.want == "" {
				wantError(t, "GetMany", errorOf(r.openStore(o).GetMany(t.Context(), key)), ErrNotEncrypted)
				return
			}
			r.wantConfig(r.openStore(o), key, fmt.Sprintf("%q", test.want))
			r.wantConfig(withoutSource, key, fmt.Sprintf("%q", test.want))
			r.wantConfig(r.openStore(Options{Keys: o.Keys}), ref.Key(), `"plain"`)
			if strings.Contains(r.raw("id"), "plain") {
				t.Error("the id still has the plain text")
			}
		})
	}
}

// strictWithSource returns options with RequireEncryption, whose Source has the value for each id.
func strictWithSource(t *testing.T, value string, err error) Options {
	o := quiet()
	o.Keys, o.RequireEncryption, o.TTL = ringWithIDs(t, "a"), true, time.Hour
	o.Source = SourceFunc(func(context.Context, Key) (Entry, error) { return Entry{Value: value}, err })
	return o
}

const keyOfID = "temporal-redis:config:id"

func TestSource_never_shortens_the_TTL_of_a_config_that_it_encrypts(t *testing.T) {
	t.Parallel()
	const month = 30 * 24 * time.Hour
	for left, want := range map[time.Duration]time.Duration{month: month, time.Minute: time.Hour} {
		r := newRawRedis(t)
		ref := r.set(r.openStore(Options{TTL: time.Hour}), "id", "plain")
		r.server.SetTTL(keyOfID, left)
		r.wantConfig(r.openStore(strictWithSource(t, "plain", nil)), ref.Key(), `"plain"`)
		if got := r.server.TTL(keyOfID); got != want {
			t.Errorf("with %v left: got the TTL %v; want %v", left, got, want)
		}
	}
}

func TestSource_that_fails_is_reported_instead_of_the_unencrypted_config(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	ref := r.set(r.openStore(Options{}), "id", "plain")
	r.wantReadError(r.openStore(strictWithSource(t, "", io.EOF)), ref.Key(), ErrSourceFailed)
}

func TestSource_replaces_only_the_plain_text_that_it_has_seen(t *testing.T) {
	t.Parallel()
	const foreign = "in a format of a later release"
	writes := func(r rawRedis) error { return r.server.Set(keyOfID, foreign) }
	fails := func(rawRedis) error { return errLoading }
	deletes := func(r rawRedis) error {
		r.server.Del(keyOfID)
		return nil
	}
	// These are the requests after the Source has returned.
	const read, keepOld, watch, readAgain, replace = 1, 2, 3, 4, 5
	for name, test := range map[string]struct {
		before            int
		happens           func(rawRedis) error
		wantOutcome, want string // want is a part of the stored bytes
	}{
		"a write before the read":        {before: read, happens: writes, wantOutcome: telemetry.SourceLoaded, want: foreign},
		"a write before WATCH":           {before: watch, happens: writes, wantOutcome: telemetry.SourceLoaded, want: foreign},
		"a write before the transaction": {before: replace, happens: writes, wantOutcome: telemetry.SourceLoaded, want: foreign},
		"a deletion before WATCH":        {before: watch, happens: deletes, wantOutcome: telemetry.SourceLoaded},
		"the read fails":                 {before: read, happens: fails, wantOutcome: telemetry.SourceUnsaved, want: "plain"},
		"the old version cannot be kept": {before: keepOld, happens: fails, wantOutcome: telemetry.SourceUnsaved, want: "plain"},
		"the second read fails":          {before: readAgain, happens: fails, wantOutcome: telemetry.SourceUnsaved, want: "plain"},
	} {
		r, o := newRawRedis(t), strictWithSource(t, "other", nil)
		r.set(r.openStore(Options{}), "id", "plain")
		client := newClient(t, r.server)
		var requests atomic.Int64
		client.AddHook(beforeRequests(func([]redis.Cmder) error {
			if int(requests.Add(1)) == test.before {
				return test.happens(r)
			}
			return nil
		}))
		_, outcome, _ := newStore(t, client, o).loader.load(t.Context(), ID("id"))
		if got := r.raw("id"); outcome != test.wantOutcome || !strings.Contains(got, test.want) {
			t.Errorf("%s: got %s, and Redis has %q; want %s and %q", name, outcome, got, test.wantOutcome, test.want)
		}
	}
}
