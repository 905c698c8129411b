// Package configctx has the context keys under which the packages of this module pass an attempt's config, and the
// timeout for loading it.
package configctx

// Own is the context key of the attempt's private copy of its redisstate.Config, whose decoded values no other
// attempt shares.
type Own struct{}

// SourceTimeout is the key of the time.Duration for which a read waits for Options.Source. A context deadline would
// not do, because it would also expire while Redis hangs, and an outage of Redis must not cost the activity an
// attempt.
type SourceTimeout struct{}
