package compozy

import "testing"

func TestMatches_agrees_with_Redis(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]struct{ yes, no []string }{
		"workflow:*":       {yes: []string{"workflow:a", "workflow:a/b"}, no: []string{"task:a"}},
		"workflow:order 1": {yes: []string{"workflow:order 1"}, no: []string{"workflow:order 2"}},
		"*":                {yes: []string{"", "workflow:a", "task:a/b"}},
		"[tw]*":            {yes: []string{"workflow:a", "task:a"}, no: []string{"other"}},
		"work*:?":          {yes: []string{"workflow:a"}, no: []string{"workflow:ab"}},
		"task:[^a]":        {yes: []string{"task:b"}, no: []string{"task:a"}},
		`task:\*`:          {yes: []string{"task:*"}, no: []string{"task:a"}},
	} {
		for _, channel := range want.yes {
			if ok, err := matches(pattern, channel); !ok {
				t.Errorf("%s does not match %q: %v", pattern, channel, err)
			}
		}
		for _, channel := range want.no {
			if ok, _ := matches(pattern, channel); ok {
				t.Errorf("%s matches %q", pattern, channel)
			}
		}
	}
}

// Following all workflows is expensive, so a pattern does so only if it may match one.
func TestMayMatchWorkflows(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]bool{
		"workflow:a*": true, "workflow:a": true, "*": true, "w?rkflow:*": true, "agent:*": false, "work": false, "task:*": false,
	} {
		if got := mayMatchWorkflows(pattern); got != want {
			t.Errorf("%s: got %v; want %v", pattern, got, want)
		}
	}
}
