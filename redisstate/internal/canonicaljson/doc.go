// Package canonicaljson converts JSON documents to a canonical form, so that equal documents have
// equal digests. It also decodes JSON without losing numeric precision, and detects strings that
// encoding/json would change.
package canonicaljson
