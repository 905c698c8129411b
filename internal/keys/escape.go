package keys

import (
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

// MaxIDBytes is the maximum length of an id, in bytes before escaping. Temporal's default limit for workflow ids is
// 1000 bytes.
const MaxIDBytes = 1024

// Check returns an error if id cannot become part of a key's name. field names the id in
// the error, for example "config id". The error contains at most the start of the id.
func Check(field, id string) error {
	switch {
	case id == "":
		return fmt.Errorf("%s is empty; give it a non-empty value", field)
	case len(id) > MaxIDBytes:
		return fmt.Errorf("%s is %d bytes long; use at most %d (it starts with %q)", field, len(id), MaxIDBytes, start(id))
	case !utf8.ValidString(id):
		return fmt.Errorf("%s is not valid UTF-8 (it starts with %q)", field, start(id))
	}
	return nil
}

// start returns the beginning of an id for an error.
func start(id string) string {
	const shownBytes = 32
	return excerpt.Of(id, shownBytes)
}

// Escape percent-encodes all bytes of id except the unreserved characters of RFC 3986. So
// the result contains no ':', '@', '{', '}', glob characters, spaces or control characters.
func Escape(id string) string { return strings.ReplaceAll(url.QueryEscape(id), "+", "%20") }

// Unescape is the inverse of Escape. It returns false for a string that Escape cannot return, so that keys of other
// programs are not mistaken for this module's keys.
func Unescape(s string) (string, bool) {
	id, err := url.PathUnescape(s)
	return id, err == nil && Escape(id) == s
}
