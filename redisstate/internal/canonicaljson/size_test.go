package canonicaljson

import (
	"testing"
)

func FuzzSize(f *testing.F) {
	for _, text := range []string{
		" {\"a b\" : [1,\t2]}\n", `"\" \\ \/ \n"`, `"\u0041\u00e9\u20ac\ud83d\ude00"`, `"\ud83d\u0041\ud83d"`, `"\u000a\u0022\u0001\u0008"`,
		`"\`, `"\u12`, `"\ud83d\u`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got := Size(text)
		if canonical, err := Of(text); got > len(text) || err == nil && got != len(canonical) {
			t.Errorf("%q: got %d; want the length of %q", text, got, canonical)
		}
	})
}
