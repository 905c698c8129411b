package limits

import (
	"crypto/rand"
	"encoding/json"
	"time"
)

// peakMemory is how long workers keep checking the extra permits of an override after the override has ended. With
// RunLimited, a workflow may hold such a permit for weeks.
const peakMemory = 90 * 24 * time.Hour

// millis is a time on Redis' clock, in milliseconds since 1970.
type millis int64

func millisOf(t time.Time) millis { return millis(t.UnixMilli()) }

// time converts m to a time.Time. It returns the zero time for 0.
func (m millis) time() time.Time {
	if m == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(m))
}

// setting is a concurrency, a token budget or a pause that an operator has set. The zero value means that nothing is set.
type setting struct {
	Value int    `json:"value,omitempty"`
	By    string `json:"by,omitempty"`
	At    millis `json:"at"`
	Until millis `json:"until,omitempty"` // when the setting expires; 0 if it lasts until a reset
	// Then is an earlier setting that applies again after Until. Version 0.5.0 ignores it.
	Then *setting `json:"then,omitempty"`
}

// at returns the setting that applies at the given time: the first unexpired one of s, s.Then and so on, or else the
// zero value.
func (s setting) at(now millis) setting {
	switch {
	case s.Until == 0 || now < s.Until:
		return s
	case s.Then != nil:
		return s.Then.at(now)
	}
	return setting{}
}

func (s setting) appliesAt(now millis) bool { return s.at(now).At != 0 }

// over returns s as the replacement of an earlier setting. If the earlier setting outlasts s, it becomes s.Then, so
// that it applies again when s expires.
func (s setting) over(earlier setting) setting {
	if s.Until != 0 && earlier.appliesAt(s.Until) {
		s.Then = new(earlier.at(s.Until))
	}
	return s
}

// end returns when the last setting in the chain of s.Then expires, or 0 if it never does.
func (s setting) end() millis {
	if s.Then != nil {
		return s.Then.end()
	}
	return s.Until
}

// override is what operators have set for one limit.
type override struct {
	Concurrency setting `json:"concurrency,omitzero"`
	Tokens      setting `json:"tokens,omitzero"`
	Pause       setting `json:"pause,omitzero"`

	// Holders keep their permits when the concurrency falls, so workers need these fields to know the highest
	// permit that may still be held.
	HighestBase int     `json:"base,omitempty"` // the highest value in any worker's code when Concurrency was set
	Peak        setting `json:"peak,omitzero"`  // the highest recent override of the concurrency
}

// apply returns the values that replace base, and the highest permit that a worker may still take.
func (o override) apply(base Values, now millis) (values Values, highest int) {
	values, highest = base, base.Concurrency
	if o.Concurrency.appliesAt(now) {
		values.Concurrency = o.Concurrency.at(now).Value
		highest = max(highest, o.HighestBase)
	}
	if o.Tokens.appliesAt(now) {
		values.TokensPerMinute = o.Tokens.at(now).Value
	}
	return values, max(highest, values.Concurrency)
}

// dropEnded replaces each expired setting with the one that applies now. Version 0.5.0 needs that, because
// it ignores setting.Then.
func (o *override) dropEnded(now millis) {
	o.Concurrency, o.Tokens, o.Pause = o.Concurrency.at(now), o.Tokens.at(now), o.Pause.at(now)
}

// inForce reports whether anything that an operator has set still applies.
func (o override) inForce(now millis) bool {
	return o.Concurrency.appliesAt(now) || o.Tokens.appliesAt(now) || o.Pause.appliesAt(now)
}

func (o *override) setConcurrency(to setting, highestBase int) {
	if !o.Peak.appliesAt(to.At) {
		o.Peak, o.HighestBase = setting{}, 0
	}
	o.Concurrency = to.over(o.Concurrency)
	o.HighestBase = max(o.HighestBase, highestBase)
	o.Peak = setting{Value: max(o.Peak.Value, to.Value), At: to.At}
	if end := o.Concurrency.end(); end != 0 {
		o.Peak.Until = end + millis(peakMemory.Milliseconds())
	}
}

// pause sets the pause, unless the present one lasts longer.
func (o *override) pause(to setting) {
	if to.Until == 0 || !o.Pause.appliesAt(to.Until) {
		o.Pause = to
	}
}

func (o *override) reset(now millis) {
	peak := o.Peak
	if o.Concurrency.appliesAt(now) {
		peak.Until = now + millis(peakMemory.Milliseconds())
	}
	*o = override{Peak: peak}
}

// table is a value in Redis that has an entry for each limit: a version, and then JSON.
type table[T any] struct {
	version string
	entries map[string]T // by ID.String
}

// versionLen is the length of a table's version. clock.lua has the same number.
const versionLen = 16

func newVersion() string { return rand.Text()[:versionLen] }

// text returns the stored form, with a new version.
func (t table[T]) text() string {
	text, _ := json.Marshal(t.entries) // strings and numbers can always be encoded
	return newVersion() + string(text)
}

// parseTable decodes a stored table. An unreadable value counts as an empty table, which the next change
// replaces.
func parseTable[T any](stored string) table[T] {
	t := table[T]{version: stored[:min(len(stored), versionLen)]}
	if json.Unmarshal([]byte(stored[len(t.version):]), &t.entries) != nil || t.entries == nil {
		t.entries = make(map[string]T)
	}
	return t
}
