package limits

import (
	"crypto/rand"
	"encoding/json"
	"time"
)

// Millis is a time on Redis' clock, in milliseconds since 1970.
type Millis int64

// MillisOf converts a time of Redis.
func MillisOf(t time.Time) Millis { return Millis(t.UnixMilli()) }

// Time converts m to a time.Time. It returns the zero time for 0.
func (m Millis) Time() time.Time {
	if m == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(m))
}

// Setting is a concurrency, a token budget or a pause that an operator has set. The zero value means that nothing is set.
type Setting struct {
	Value int    `json:"value,omitempty"`
	By    string `json:"by,omitempty"`
	At    Millis `json:"at"`
	Until Millis `json:"until,omitempty"` // when the setting expires; 0 if it lasts until a reset
	// Then is an earlier setting that applies again after Until.
	Then *Setting `json:"then,omitempty"`
}

// Current returns the setting that applies at the given time: the first unexpired one of s, s.Then and so on, or else the
// zero value.
func (s Setting) Current(now Millis) Setting {
	switch {
	case s.Until == 0 || now < s.Until:
		return s
	case s.Then != nil:
		return s.Then.Current(now)
	}
	return Setting{}
}

// AppliesAt reports whether anything is set at the given time.
func (s Setting) AppliesAt(now Millis) bool { return s.Current(now).At != 0 }

// Settings are what operators have set for one limit.
type Settings struct {
	Concurrency Setting `json:"concurrency,omitzero"`
	Tokens      Setting `json:"tokens,omitzero"`
	Pause       Setting `json:"pause,omitzero"`

	// Holders keep their permits when the concurrency falls, so workers need these fields to know the highest
	// permit that may still be held.
	HighestBase int     `json:"base,omitempty"` // the highest value in any worker's code when Concurrency was set
	Peak        Setting `json:"peak,omitzero"`  // the highest recent override of the concurrency
}

// Apply returns the values that replace base, and the highest permit that a worker may still take.
func (o Settings) Apply(base Values, now Millis) (values Values, highest int) {
	values, highest = base, base.Concurrency
	if o.Concurrency.AppliesAt(now) {
		values.Concurrency = o.Concurrency.Current(now).Value
		highest = max(highest, o.HighestBase)
	}
	if o.Tokens.AppliesAt(now) {
		values.TokensPerMinute = o.Tokens.Current(now).Value
	}
	return values, max(highest, values.Concurrency)
}

// Table is a value in Redis that has an entry for each limit: a version, and then JSON.
type Table[T any] struct {
	version string
	Entries map[string]T // by ID.String
}

// versionLen is the length of a table's version. clock.lua has the same number.
const versionLen = 16

func newVersion() string { return rand.Text()[:versionLen] }

// Text returns the stored form, with a new version.
func (t Table[T]) Text() string {
	text, _ := json.Marshal(t.Entries) // strings and numbers can always be encoded
	return newVersion() + string(text)
}

// ParseTable decodes a stored table. An unreadable value counts as an empty table, which the next change
// replaces.
func ParseTable[T any](stored string) Table[T] {
	t := Table[T]{version: stored[:min(len(stored), versionLen)]}
	if json.Unmarshal([]byte(stored[len(t.version):]), &t.Entries) != nil || t.Entries == nil {
		t.Entries = make(map[string]T)
	}
	return t
}
