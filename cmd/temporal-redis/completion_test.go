package main

import (
	"slices"
	"strings"
	"testing"
)

func TestCompletion_knows_commands_flags_and_running_workflows(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("order-17", "r", runs)
	p.publish("order-18", "r", runs)
	p.publish("order-$(touch hacked)", "r", runs)
	p.publish("invoice", "r", runs)
	// The shell drops the ids that do not fit the last word.
	for line, want := range map[string]string{
		"wa":                                     "watch",
		"watch --t":                              "--temporal --temporal-namespace --temporal-profile --timeout",
		"watch order-17 --j":                     "--json",
		"config --w":                             "--workflow",
		"watch --timeout 1m ":                    "invoice order-17 order-18",
		"watch --timeout 1m --namespace other i": "",
		"locks order-":                           "",
		"watch --timeout 1ns ":                   "",
	} {
		_, out, _ := runCLI(t, p.env(), append([]string{"__complete"}, strings.Split(line, " ")...)...)
		var got []string
		for word := range strings.Lines(out) {
			word, _, _ = strings.Cut(strings.TrimSpace(word), "\t") // a description follows
			got = append(got, word)
		}
		slices.Sort(got[:len(got)-1])                                            // workflows that start in the same millisecond have no order
		if got := strings.Join(got, " "); got != strings.TrimSpace(want+" :4") { // 4: no names of files
			t.Errorf("%q: got %q; want %q", line, got, want)
		}
	}
}
