package exactcopy

import (
	"bytes"
	"encoding/json"
	"strings"
)

// encoding/json removes the white space of a json.RawMessage, and escapes five characters in its strings. The usual
// spellings have short patches, so that the text is not stored twice.
const (
	asJSONB   = "jsonb"   // a space after each comma and colon, and none of these escapes, as PostgreSQL and MySQL write it
	asCompact = "compact" // no white space, and none of these escapes
	asText    = "="       // the original text follows
)

var unescapeHTML = strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&", `\u2028`, "\u2028", `\u2029`, "\u2029")

// spellingPatch compares two byte slices, which may be two spellings of the same JSON.
func spellingPatch(original, decoded []byte) (_ Patch, isEqual bool) {
	if bytes.Equal(original, decoded) {
		return nil, true
	}
	for _, spelling := range []string{asJSONB, asCompact} {
		if bytes.Equal(original, respell(decoded, spelling)) {
			return spelling, true
		}
	}
	want, err := json.Marshal(json.RawMessage(original))
	got, _ := json.Marshal(json.RawMessage(decoded))
	if err != nil || len(decoded) == 0 || !bytes.Equal(want, got) {
		return nil, false
	}
	return asText + string(original), true
}

// respell returns compact JSON in another spelling.
func respell(compact []byte, spelling string) []byte {
	if text, isText := strings.CutPrefix(spelling, asText); isText {
		return []byte(text)
	}
	if bytes.Contains(compact, []byte(`\u`)) {
		compact = []byte(unescapeHTML.Replace(string(compact)))
	}
	if spelling == asCompact {
		return compact
	}
	spaced := make([]byte, 0, len(compact)+len(compact)/4)
	isInString, isEscaped := false, false
	for _, c := range compact {
		spaced = append(spaced, c)
		switch {
		case isEscaped:
			isEscaped = false
		case c == '\\':
			isEscaped = true
		case c == '"':
			isInString = !isInString
		case (c == ',' || c == ':') && !isInString:
			spaced = append(spaced, ' ')
		}
	}
	return spaced
}
