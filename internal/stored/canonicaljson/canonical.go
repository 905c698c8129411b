package canonicaljson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// Of returns the canonical form of a JSON document. Members are sorted by the bytes of
// their names, there is no white space, and strings have only necessary escapes. Numbers
// stay as they are written, since no number type holds all of them. An object with the same
// member twice is an error, because decoders disagree about its meaning.
//
// With marshalled, text must come from Marshal. This saves a check.
func Of(text []byte, marshalled bool) ([]byte, error) {
	if !utf8.Valid(text) {
		return nil, errors.New("it is not valid UTF-8")
	}
	if !marshalled {
		compact := bytes.NewBuffer(make([]byte, 0, len(text)))
		if json.Compact(compact, text) != nil { // the error may contain a part of the text
			return nil, errors.New("it is not valid JSON")
		}
		text = compact.Bytes()
	}
	w := writer{in: text, out: make([]byte, 0, len(text))} // the canonical form is not longer
	if err := w.value(); err != nil {
		return nil, err
	}
	return w.out, nil
}

// writer reads valid JSON without white space.
type writer struct {
	in, out []byte
	sorted  []byte // buffer for the members of an object
}

// copy copies the next n bytes.
func (w *writer) copy(n int) {
	w.out = append(w.out, w.in[:n]...)
	w.in = w.in[n:]
}

func (w *writer) value() error {
	switch w.in[0] {
	case '{':
		return w.object()
	case '[':
		return w.array()
	case '"':
		w.string()
	default: // a number, true, false or null
		end := 0
		for end < len(w.in) && w.in[end] != ',' && w.in[end] != ']' && w.in[end] != '}' {
			end++
		}
		w.copy(end)
	}
	return nil
}

func (w *writer) array() error {
	w.copy(1) // the bracket
	for w.in[0] != ']' {
		if err := w.value(); err != nil {
			return err
		}
		if w.in[0] == ',' {
			w.copy(1)
		}
	}
	w.copy(1)
	return nil
}

// member is the position of an object's member in out.
type member struct {
	name       []byte // decoded
	start, end int    // "name":value is out[start:end]
}

func (w *writer) object() error {
	w.copy(1)
	first := len(w.out)
	var few [16]member // most objects need no allocation
	members := few[:0]
	for w.in[0] != '}' {
		m := member{start: len(w.out)}
		w.string()
		m.name = decoded(w.out[m.start:])
		w.copy(1) // the colon
		if err := w.value(); err != nil {
			return err
		}
		m.end = len(w.out)
		members = append(members, m)
		if w.in[0] == ',' {
			w.copy(1)
		}
	}
	if !ascending(members) {
		slices.SortFunc(members, func(a, b member) int { return bytes.Compare(a.name, b.name) })
		if !ascending(members) {
			return errors.New("it has an object with the same member twice")
		}
		w.rearrange(first, members)
	}
	w.copy(1)
	return nil
}

// ascending reports whether each name is greater than the one before.
func ascending(members []member) bool {
	for i := 1; i < len(members); i++ {
		if bytes.Compare(members[i-1].name, members[i].name) >= 0 {
			return false
		}
	}
	return true
}

// rearrange puts the members that out has from first on into this order.
func (w *writer) rearrange(first int, members []member) {
	if w.sorted == nil {
		w.sorted = make([]byte, 0, cap(w.out))
	}
	w.sorted = w.sorted[:0]
	for _, m := range members {
		w.sorted = append(w.sorted, w.out[m.start:m.end]...)
		w.sorted = append(w.sorted, ',')
	}
	copy(w.out[first:], w.sorted) // without the last comma
}

// decoded returns the content of a string.
func decoded(text []byte) []byte {
	if bytes.IndexByte(text, '\\') < 0 {
		return text[1 : len(text)-1]
	}
	var content string
	_ = json.Unmarshal(text, &content) // it is valid
	return []byte(content)
}

// string copies a string and brings its escapes into canonical form.
func (w *writer) string() {
	w.copy(1)
	afterQuote := len(w.in) // how much of the input follows the next quote, which may be an escaped one
	for {
		if len(w.in) <= afterQuote { // not for each escape, which would take quadratic time
			afterQuote = len(w.in) - bytes.IndexByte(w.in, '"') - 1
		}
		throughQuote := len(w.in) - afterQuote
		backslash := bytes.IndexByte(w.in[:throughQuote], '\\')
		if backslash < 0 {
			w.copy(throughQuote)
			return
		}
		w.copy(backslash)
		w.escape()
	}
}

// escape copies one escape. Only quotes, backslashes, control characters and halves of surrogate
// pairs need one, and get the shortest.
func (w *writer) escape() {
	switch w.in[1] {
	case '/':
		w.in = w.in[1:]
		w.copy(1)
		return
	case 'u':
	default:
		w.copy(2)
		return
	}
	r := codeUnit(w.in)
	w.in = w.in[6:]
	if utf16.IsSurrogate(r) && w.in[0] == '\\' && w.in[1] == 'u' {
		if pair := utf16.DecodeRune(r, codeUnit(w.in)); pair != utf8.RuneError {
			r = pair
			w.in = w.in[6:]
		}
	}
	switch {
	case utf16.IsSurrogate(r):
		w.out = fmt.Appendf(w.out, `\u%04x`, r)
	case r < ' ' || r == '"' || r == '\\':
		text, _ := json.Marshal(string(r)) // a string has JSON
		w.out = append(w.out, text[1:len(text)-1]...)
	default:
		w.out = utf8.AppendRune(w.out, r)
	}
}

// codeUnit parses the escape \uXXXX at the start of text.
func codeUnit(text []byte) rune {
	n, _ := strconv.ParseUint(string(text[2:6]), 16, 16) // it is valid
	return rune(n)
}
