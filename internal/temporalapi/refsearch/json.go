package refsearch

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/compozy/temporal-redis/internal/envelope"
)

var digestStart = []byte(`"` + envelope.SumPrefix)

// textMember is a member of a JSON object whose value is a string. Both parts have their quotes.
type textMember struct{ name, value []byte }

// json searches a JSON text in one pass. It decodes only the strings that may be parts of a reference, because it runs in
// workflow code, for results of any size. Other text gives no references, or false ones.
func (s *search) json(text []byte) {
	if !bytes.Contains(text, digestStart) {
		return
	}
	var members []textMember // of all open objects
	var starts []int         // where those of each open object start
	var name, last []byte    // the name whose value comes next, if any; and the last string
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			end := endOfString(text, i)
			last, i = text[i:end], end-1
			if name != nil && (bytes.HasPrefix(last, digestStart) || isNameOfID(string(name[max(len(name)-3, 0):len(name)-1]))) {
				members = append(members, textMember{name, last})
			}
			name = nil
		case ':':
			name = last
		case ',', '[':
			name = nil
		case '{':
			starts, name = append(starts, len(members)), nil
		case '}':
			if len(starts) == 0 {
				return
			}
			start := starts[len(starts)-1]
			s.object(members[start:])
			members, starts = members[:start], starts[:len(starts)-1]
		}
	}
}

func (s *search) object(members []textMember) {
	if !slices.ContainsFunc(members, func(m textMember) bool { return bytes.HasPrefix(m.value, digestStart) }) {
		return
	}
	var found candidates
	for _, m := range members {
		var text string
		if json.Unmarshal(m.value, &text) == nil {
			found.add(string(bytes.Trim(m.name, `"`)), text)
		}
	}
	s.pair(found)
}

// endOfString returns the index behind the string that starts at an index.
func endOfString(text []byte, start int) int {
	for i := start + 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(text)
}
