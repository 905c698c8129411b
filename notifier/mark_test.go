package notifier

import (
	"testing"

	"github.com/redis/go-redis/v9"
)

// Workers of all later versions have to compute the same mark, or they would ignore each other's messages.
func TestMark_never_changes(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{DB: 12})
	defer client.Close()
	if got, want := markOf(client, "temporal-redis:default").addTo("SOURCE"), "OH4Z2OPE.12.SOURCE"; got != want {
		t.Errorf("got %q; want %q", got, want)
	}
}

func TestMark_takes_only_another_mark_for_foreign(t *testing.T) {
	t.Parallel()
	ours := &mark{namespace: "OURS"}
	ours.database.Store(new("1"))
	for name, test := range map[string]struct {
		source, data string
		isForeign    bool
	}{
		"our mark":                         {source: "OURS.1.A"},
		"an earlier release":               {source: "A"},
		"no source":                        {},
		"an unknown database":              {source: "OURS..A"},
		"a mark in the data":               {source: "OURS.1.A", data: `{"source":"THEIRS.1.A"}`},
		"another namespace":                {source: "THEIRS.1.A", isForeign: true},
		"another namespace, some database": {source: "THEIRS..A", isForeign: true},
		"another database":                 {source: "OURS.11.A", isForeign: true},
		"our mark in the data":             {source: "THEIRS.1.A", data: `{"source":"OURS.1.A"}`, isForeign: true},
	} {
		e := entry{Data: []byte(test.data), Source: test.source, Number: 1}
		if got := ours.isForeign(e.encode()); got != test.isForeign {
			t.Errorf("%s: got %t; want %t", name, got, test.isForeign)
		}
	}
}
