// Package configctx has the context keys under which the packages of this module pass an attempt's config, and the
// timeout for loading it.
package configctx

// Decoded is the context key of a *sync.Map with the values that an attempt has decoded from its config. The map's key
// for a *T is the reflect.Type of T.
type Decoded struct{}

// SourceTimeout is the key of the time.Duration for which a read waits for Options.Source. A context deadline would
// not do, because it would also expire while Redis hangs, and an outage of Redis must not cost the activity an
// attempt.
type SourceTimeout struct{}
