// Package environ reads environment variables, and the text files that variables and flags name.
//
// It removes characters around the values of variables that do not belong
// to them: quotes from .env files, carriage returns and byte-order marks from Windows editors, and
// newlines from Kubernetes secrets.
//
// Passwords lose only line ends, since they may contain any other character.
//
// It does not interpret the values.
package environ

import (
	"strings"
	"unicode"
)

// Lookup finds a variable, as os.LookupEnv does.
type Lookup = func(name string) (value string, found bool)

// Clean returns a Lookup that removes these characters from the values of lookup.
func Clean(lookup Lookup) Lookup {
	return func(name string) (string, bool) {
		value, found := lookup(name)
		if strings.HasSuffix(name, "PASSWORD") {
			return strings.TrimRight(value, "\r\n"), found
		}
		value = trim(value)
		if n := len(value); n > 1 && (value[0] == '"' || value[0] == '\'') && value[n-1] == value[0] {
			value = trim(value[1 : n-1])
		}
		return value, found
	}
}

const byteOrderMark = '\uFEFF'

func trim(value string) string {
	return strings.TrimFunc(value, func(r rune) bool { return r == byteOrderMark || unicode.IsSpace(r) })
}
