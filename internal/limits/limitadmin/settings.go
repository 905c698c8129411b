package limitadmin

import (
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
)

// peakMemory is how long workers keep checking the extra permits of an override after the override has ended. With
// RunLimited, a workflow may hold such a permit for weeks.
const peakMemory = 90 * 24 * time.Hour

// over returns s as the replacement of an earlier setting. If the earlier setting outlasts s, it becomes s.Then, so
// that it applies again when s expires.
func over(s, earlier limits.Setting) limits.Setting {
	if s.Until != 0 && earlier.AppliesAt(s.Until) {
		s.Then = new(earlier.Current(s.Until))
	}
	return s
}

// endOf returns when the last setting in the chain of s.Then expires, or 0 if it never does.
func endOf(s limits.Setting) limits.Millis {
	if s.Then != nil {
		return endOf(*s.Then)
	}
	return s.Until
}

// dropEnded replaces each expired setting with the one that applies now. That keeps the chains of Then short.
func dropEnded(o *limits.Settings, now limits.Millis) {
	o.Concurrency, o.Tokens, o.Pause = o.Concurrency.Current(now), o.Tokens.Current(now), o.Pause.Current(now)
}

// inForce reports whether anything that an operator has set still applies.
func inForce(o limits.Settings, now limits.Millis) bool {
	return o.Concurrency.AppliesAt(now) || o.Tokens.AppliesAt(now) || o.Pause.AppliesAt(now)
}

func setConcurrency(o *limits.Settings, to limits.Setting, highestBase int) {
	if !o.Peak.AppliesAt(to.At) {
		o.Peak, o.HighestBase = limits.Setting{}, 0
	}
	o.Concurrency = over(to, o.Concurrency)
	o.HighestBase = max(o.HighestBase, highestBase)
	o.Peak = limits.Setting{Value: max(o.Peak.Value, to.Value), At: to.At}
	if end := endOf(o.Concurrency); end != 0 {
		o.Peak.Until = end + limits.Millis(peakMemory.Milliseconds())
	}
}

// pause sets the pause, unless the present one lasts longer.
func pause(o *limits.Settings, to limits.Setting) {
	if to.Until == 0 || !o.Pause.AppliesAt(to.Until) {
		o.Pause = to
	}
}

func reset(o *limits.Settings, now limits.Millis) {
	peak := o.Peak
	if o.Concurrency.AppliesAt(now) {
		peak.Until = now + limits.Millis(peakMemory.Milliseconds())
	}
	*o = limits.Settings{Peak: peak}
}
