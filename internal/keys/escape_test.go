package keys

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

func TestMain(m *testing.M) {
	seed.Rapid()
	leak.Main(m)
}

func TestEscape_encodes_all_but_unreserved_characters(t *testing.T) {
	t.Parallel()
	for id, want := range map[string]string{
		"":                     "",
		"plain-ID_0.9~":        "plain-ID_0.9~",
		"a:b@c":                "a%3Ab%40c",
		"{}*?[]":               "%7B%7D%2A%3F%5B%5D",
		"%":                    "%25",
		"%3A":                  "%253A",
		"a b\n\x00":            "a%20b%0A%00",
		"é":                    "%C3%A9",
		"\xff":                 "%FF",
		"/\\\"'":               "%2F%5C%22%27",
		strings.Repeat(":", 3): "%3A%3A%3A",
	} {
		if got := Escape(id); got != want {
			t.Errorf("%q: got %s; want %s", id, got, want)
		}
	}
}

func TestUnescape_rejects_texts_that_Escape_cannot_return(t *testing.T) {
	t.Parallel()
	for _, s := range []string{"a:b", "%", "%4", "%zz", "%3a", "%41", "%7E", "a%", "é", " ", "a@b", "%%", "x%2", "%25%"} {
		if got, ok := Unescape(s); ok {
			t.Errorf("%q: got %q; want no id", s, got)
		}
	}
}

func TestUnescape_is_the_inverse_of_Escape(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		id := string(rapid.SliceOf(rapid.Byte()).Draw(t, "id"))
		if got, ok := Unescape(Escape(id)); !ok || got != id {
			t.Fatalf("%q: got %q, %v from Unescape", id, got, ok)
		}
	})
}

func TestCheck_names_the_error_with_at_most_the_start_of_the_id(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"a", "{}:*?[]\n", "ключ", strings.Repeat("x", MaxIDBytes)} {
		if err := Check("config id", id); err != nil {
			t.Errorf("%q: got %v; want no error", id, err)
		}
	}
	for id, says := range map[string]string{
		"":                                   "empty",
		strings.Repeat("x", MaxIDBytes+1):    "1025 bytes",
		strings.Repeat("é", 600):             "1200 bytes",
		strings.Repeat("line\n", 2000):       "10000 bytes",
		"\xff" + strings.Repeat("secret", 9): "UTF-8",
	} {
		err := Check("config id", id)
		if err == nil || !strings.Contains(err.Error(), says) || !strings.Contains(err.Error(), "config id") {
			t.Errorf("%.20q: got %v; want %s", id, err, says)
			continue
		}
		if strings.Contains(err.Error(), "\n") || len(err.Error()) > 200 {
			t.Errorf("%.20q: got %q; want one short line", id, err)
		}
	}
}
