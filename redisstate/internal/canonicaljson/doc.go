// Package canonicaljson converts JSON documents to a canonical form, so that equal documents have
// equal digests. It also decodes JSON without losing numeric precision, detects strings that
// encoding/json would change and fields that it omits, and makes decoded values safe for append.
package canonicaljson
