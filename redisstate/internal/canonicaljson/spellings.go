package canonicaljson

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strconv"
)

var stringOrNumber = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*`)

// GoSpellings returns the JSON that a Go program may have written, if PostgreSQL's jsonb has made text of it.
// encoding/json writes a float below 1e-6 or from 1e21 on with an exponent, and jsonb returns it without. A large number
// may also have been a big.Int, so the second result leaves those alone.
func GoSpellings(text []byte) [2][]byte {
	respell := func(exponent string) []byte {
		return stringOrNumber.ReplaceAllFunc(text, func(token []byte) []byte {
			f, err := strconv.ParseFloat(string(token), 64)
			if err != nil {
				return token
			}
			inGo, _ := json.Marshal(f) // it cannot fail for a finite number
			if bytes.Contains(inGo, []byte(exponent)) && strconv.FormatFloat(f, 'f', -1, 64) == string(token) {
				return inGo
			}
			return token
		})
	}
	return [2][]byte{respell("e"), respell("e-")}
}
