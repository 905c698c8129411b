// Package canonicaljson writes JSON documents in a canonical form, so that equal documents have equal digests. It
// works on text alone. Package jsonvalue turns Go values into that text.
package canonicaljson
