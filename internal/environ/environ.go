// Package environ reads environment variables, and the text files that variables and flags name.
//
// It removes what tools put around values: quotes from .env files, carriage returns and byte-order
// marks from Windows editors, and newlines from Kubernetes secrets. Only trailing line breaks are
// removed from passwords, since they may contain any other character.
//
// Not for interpreting the values.
package environ

import (
	"strings"
	"unicode"
)

// TemporalNamespace is the variable in which Temporal's own tools look for the namespace.
const TemporalNamespace = "TEMPORAL_NAMESPACE"

// Lookup finds a variable, as os.LookupEnv does.
type Lookup = func(name string) (value string, found bool)

// Clean returns a Lookup that removes quotes and white space around the values of lookup.
func Clean(lookup Lookup) Lookup {
	return func(name string) (string, bool) {
		value, found := lookup(name)
		if strings.HasSuffix(name, "PASSWORD") {
			return strings.TrimRight(value, "\r\n"), found
		}
		return trim(unquote(trim(value))), found
	}
}

func unquote(value string) string {
	for _, quote := range []string{`"`, "'"} {
		rest, opens := strings.CutPrefix(value, quote)
		inner, closes := strings.CutSuffix(rest, quote)
		if opens && closes {
			return inner
		}
	}
	return value
}

const byteOrderMark = '\uFEFF'

func trim(value string) string {
	return strings.TrimFunc(value, func(r rune) bool { return r == byteOrderMark || unicode.IsSpace(r) })
}
