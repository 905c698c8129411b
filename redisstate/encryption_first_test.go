package redisstate

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
)

var noKey = EncryptionKey{ID: "none"}

func TestKeyRing_writes_plain_text_while_none_comes_first(t *testing.T) {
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
