// Package canonicaljson brings JSON documents into a canonical form, so that equal documents
// have equal digests. It also decodes JSON without losing digits of numbers, and detects
// strings that encoding/json would change.
package canonicaljson
