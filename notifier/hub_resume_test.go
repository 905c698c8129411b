package notifier

import (
	"testing"
)

func TestGapBefore_at_the_ends_of_a_log(t *testing.T) {
	t.Parallel()
	const epoch = "10-a" // its first id is 11
	log := &view{epoch: epoch, seq: 14, bodies: []string{"13", "14"}}
	for name, test := range map[string]struct {
		from position
		log  *view
		want string
	}{
		"one event is trimmed":            {from: position{epoch: epoch, id: 11}, log: log, want: GapTrimmed},
		"the next event is the oldest":    {from: position{epoch: epoch, id: 12, hash: hashOf("12")}, log: log},
		"after the oldest":                {from: position{epoch: epoch, id: 13, hash: hashOf("13")}, log: log},
		"the oldest was replaced":         {from: position{epoch: epoch, id: 13, hash: hashOf("lost")}, log: log, want: GapRestarted},
		"after the newest":                {from: position{epoch: epoch, id: 14, hash: hashOf("14")}, log: log},
		"the newest was replaced":         {from: position{epoch: epoch, id: 14, hash: hashOf("lost")}, log: log, want: GapRestarted},
		"one event was lost":              {from: position{epoch: epoch, id: 15}, log: log, want: GapRestarted},
		"the start of a whole log":        {log: &view{epoch: epoch, seq: 12, bodies: []string{"11", "12"}}},
		"only the first event is trimmed": {log: &view{epoch: epoch, seq: 12, bodies: []string{"12"}}, want: GapTrimmed},
	} {
		if got := gapBefore(test.from, test.log); got != test.want {
			t.Errorf("%s: got the gap %q; want %q", name, got, test.want)
		}
	}
}
