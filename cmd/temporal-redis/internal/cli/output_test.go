package cli

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestPlainJSON_escapes_control_characters(t *testing.T) {
	t.Parallel()
	const text = "\u009b2J \x1b[2J \x7f \u0085 but é, \u00a0 and 日本 stay"
	var b strings.Builder
	if err := json.NewEncoder(PlainJSON{&b}).Encode(text); err != nil {
		t.Fatal(err)
	}
	for _, r := range strings.TrimSuffix(b.String(), "\n") {
		if r < 0x20 || (r >= 0x7f && r <= 0x9f) {
			t.Errorf("got %q with the control character %U", b.String(), r)
		}
	}
	var back string
	if err := json.Unmarshal([]byte(b.String()), &back); err != nil || back != text {
		t.Errorf("got %q, %v; want %q", back, err, text)
	}
	if !strings.Contains(b.String(), "é") {
		t.Errorf("got %q; want é unchanged", b.String())
	}
}

func TestQuoted_quotes_only_control_characters(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"default/order-17": "default/order-17",
		"日本":               "日本",
		"\x1b[2J":          `"\x1b[2J"`,
		"a\x9b2J":          `"a\x9b2J"`,
		"a\u009b2J":        `"a\u009b2J"`,
	} {
		if got := Quoted(name); got != want {
			t.Errorf("%q: got %s; want %s", name, got, want)
		}
	}
}

func TestAligned_measures_wide_characters(t *testing.T) {
	t.Parallel()
	got := Aligned([][]string{{"RESOURCE", "TTL"}, {"default/注文", "1s"}, {"cafe\u0301", "2s"}, {"👩‍🚀", "3s"}})
	const want = "RESOURCE      TTL\n" + "default/注文  1s\n" + "cafe\u0301          2s\n" + "👩‍🚀            3s\n"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
