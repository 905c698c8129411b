package limits

import (
	"crypto/rand"
	"encoding/json"
	"time"
)

// peakMemory is for how long after an override its higher permits are still counted.
const peakMemory = 24 * time.Hour

// millis is a time on Redis' clock, in milliseconds since 1970.
type millis int64

func millisOf(t time.Time) millis { return millis(t.UnixMilli()) }

// time returns the zero time for 0.
func (m millis) time() time.Time {
	if m == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(m))
}

// setting is one thing that an operator has set. The zero value is not set.
type setting struct {
	Value int    `json:"value,omitempty"`
	By    string `json:"by,omitempty"`
	At    millis `json:"at"`
	Until millis `json:"until,omitempty"` // 0: until a reset
}

func (s setting) appliesAt(now millis) bool { return s.At != 0 && (s.Until == 0 || now < s.Until) }

// override is what operators have set for one limit.
type override struct {
	Concurrency setting `json:"concurrency,omitzero"`
	Tokens      setting `json:"tokens,omitzero"`
	Pause       setting `json:"pause,omitzero"`

	// Holders keep their permits when the concurrency falls, so workers have to know how far to count.
	HighestBase int     `json:"base,omitempty"` // the highest value in any worker's code when Concurrency was set
	Peak        setting `json:"peak,omitzero"`  // the highest recent override of the concurrency
}

// apply returns the values that replace base, and State.Highest.
func (o override) apply(base Values, now millis) (values Values, highest int) {
	values, highest = base, base.Concurrency
	if o.Concurrency.appliesAt(now) {
		values.Concurrency = o.Concurrency.Value
		highest = max(highest, o.HighestBase)
	}
	if o.Peak.appliesAt(now) {
		highest = max(highest, o.Peak.Value)
	}
	if o.Tokens.appliesAt(now) {
		values.TokensPerMinute = o.Tokens.Value
	}
	return values, max(highest, values.Concurrency)
}

// inForce reports whether anything that an operator has set still applies.
func (o override) inForce(now millis) bool {
	return o.Concurrency.appliesAt(now) || o.Tokens.appliesAt(now) || o.Pause.appliesAt(now)
}

func (o *override) setConcurrency(to setting, highestBase int) {
	if !o.Peak.appliesAt(to.At) {
		o.Peak, o.HighestBase = setting{}, 0
	}
	o.Concurrency = to
	o.HighestBase = max(o.HighestBase, highestBase)
	o.Peak = setting{Value: max(o.Peak.Value, to.Value), At: to.At}
	if to.Until != 0 {
		o.Peak.Until = to.Until + millis(peakMemory.Milliseconds())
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

// versionLen is also in sync.lua.
const versionLen = 16

func newVersion() string { return rand.Text()[:versionLen] }

// parseTable takes a value that it cannot read for an empty table. The next change replaces it.
func parseTable[T any](stored string) table[T] {
	t := table[T]{version: stored[:min(len(stored), versionLen)]}
	if json.Unmarshal([]byte(stored[len(t.version):]), &t.entries) != nil || t.entries == nil {
		t.entries = make(map[string]T)
	}
	return t
}
