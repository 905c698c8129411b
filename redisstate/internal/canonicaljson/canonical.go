package canonicaljson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Of returns the canonical form of a JSON document. Members are sorted by the bytes of their names,
// there is no white space, and strings have only necessary escapes. Numbers are kept as written,
// since no numeric type can hold all of them. An object with a duplicate key is an error, because
// decoders disagree about its meaning.
func Of(text []byte) ([]byte, error) {
	if !utf8.Valid(text) {
		return nil, errNotUTF8
	}
	compact := bytes.NewBuffer(make([]byte, 0, len(text)))
	err := json.Compact(compact, text)
	if IsTooDeep(err) {
		return nil, errTooDeep
	}
	if err != nil {
		return nil, errors.New("it is not valid JSON") // err may contain a part of the text
	}
	return rewrite(compact.Bytes())
}

// OfMarshaled returns the canonical form of a text from jsonvalue.Marshal. Unlike Of, it skips the check that this is JSON
// without white space.
func OfMarshaled(text []byte) ([]byte, error) {
	if !utf8.Valid(text) { // a MarshalJSON method may return any bytes in a string
		return nil, errNotUTF8
	}
	return rewrite(text)
}

const (
	// MaxDepth is the deepest nesting that encoding/json decodes. It can encode deeper values, but they could not be
	// read back.
	MaxDepth = 10_000
	// TooDeep ends a sentence about a value that exceeds MaxDepth.
	TooDeep = "is nested more than 10,000 levels deep; flatten it"
	// maxSortedInPlace is the size in bytes of the largest object whose members are sorted immediately. The members of
	// larger objects are moved once, at the end. Otherwise 4 MB inside 9,000 objects would be copied 9,000 times.
	maxSortedInPlace = 2 << 10
)

var (
	errNotUTF8 = errors.New("it is not valid UTF-8")
	errTooDeep = errors.New("it " + TooDeep)
)

// IsTooDeep reports whether encoding/json has rejected a text because of MaxDepth. It matches the message, because
// encoding/json exports no error for that case.
func IsTooDeep(err error) bool {
	return err != nil && strings.Contains(err.Error(), "exceeded max depth")
}

func rewrite(compact []byte) ([]byte, error) {
	w := writer{in: compact, out: make([]byte, 0, len(compact))} // the output is never longer than the input
	if err := w.value(); err != nil {
		return nil, err
	}
	if len(w.unsorted) == 0 {
		return w.out, nil
	}
	slices.SortFunc(w.unsorted, func(a, b unsortedObject) int { return a.start - b.start })
	return w.appendSorted(make([]byte, 0, len(w.out)), 0, len(w.out)), nil
}

// writer moves JSON from in to out, canonicalizing it on the way. in must be valid JSON without
// white space. Each of the methods value, array, object, string and literal moves one such element.
type writer struct {
	in, out  []byte
	sorted   []byte // buffer for the members of an object
	depth    int    // number of arrays and objects that are open
	unsorted []unsortedObject
}

// unsortedObject is a large object whose members are still in their original order, in out[start:end].
type unsortedObject struct {
	start, end int
	members    []member // sorted by name
}

// copy copies the next n bytes.
func (w *writer) copy(n int) {
	w.out = append(w.out, w.in[:n]...)
	w.in = w.in[n:]
}

func (w *writer) value() error {
	switch w.in[0] {
	case '{', '[':
		return w.nested()
	case '"':
		w.string()
	default:
		w.literal()
	}
	return nil
}

// nested moves an object or an array from in to out. It fails beyond MaxDepth.
func (w *writer) nested() error {
	if w.depth == MaxDepth {
		return errTooDeep
	}
	w.depth++
	defer func() { w.depth-- }()
	if w.in[0] == '{' {
		return w.object()
	}
	return w.array()
}

// literal copies a number, true, false or null.
func (w *writer) literal() {
	for i, c := range w.in {
		if c == ',' || c == ']' || c == '}' {
			w.copy(i)
			return
		}
	}
	w.copy(len(w.in)) // the literal is the whole document
}

func (w *writer) array() error {
	w.copy(len("["))
	for w.in[0] != ']' {
		if err := w.value(); err != nil {
			return err
		}
		if w.in[0] == ',' {
			w.copy(len(","))
		}
	}
	w.copy(len("]"))
	return nil
}

// member is the position of an object's member in out.
type member struct {
	name       []byte // without quotes and escapes
	start, end int    // "name":value is out[start:end]
}

func (w *writer) object() error {
	w.copy(len("{"))
	first := len(w.out)
	var few [16]member // most objects need no allocation
	members := few[:0]
	for w.in[0] != '}' {
		m := member{start: len(w.out)}
		w.string()
		m.name = decoded(w.out[m.start:])
		w.copy(len(":"))
		if err := w.value(); err != nil {
			return err
		}
		m.end = len(w.out)
		members = append(members, m)
		if w.in[0] == ',' {
			w.copy(len(","))
		}
	}

	if !ascending(members) {
		slices.SortFunc(members, func(a, b member) int { return bytes.Compare(a.name, b.name) })
		if !ascending(members) {
			return errors.New("it has an object with a duplicate key")
		}
		w.rearrange(first, members)
	}
	w.copy(len("}"))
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

// rearrange puts the members of an object into the given order. The text of the members starts at out[first]. For a large
// object, rearrange only records the order, which appendSorted applies at the end.
func (w *writer) rearrange(first int, members []member) {
	if len(w.out)-first > maxSortedInPlace {
		// Copy with append. slices.Clone would make the caller's array escape to the heap, even for small objects.
		w.unsorted = append(w.unsorted, unsortedObject{start: first, end: len(w.out), members: append([]member(nil), members...)})
		return
	}
	if w.sorted == nil {
		w.sorted = make([]byte, 0, min(cap(w.out), maxSortedInPlace))
	}
	w.sorted = w.sorted[:0]
	for _, m := range members {
		w.sorted = append(w.sorted, w.out[m.start:m.end]...)
		w.sorted = append(w.sorted, ',')
	}
	copy(w.out[first:], w.sorted) // without the last comma
}

// appendSorted appends out[start:end] to text, with the members of its unsorted objects in order.
func (w *writer) appendSorted(text []byte, start, end int) []byte {
	for {
		// Search from start+1, because an object whose members begin exactly at start encloses this range.
		next, _ := slices.BinarySearchFunc(w.unsorted, start+1, func(o unsortedObject, at int) int { return o.start - at })
		if next == len(w.unsorted) || w.unsorted[next].start >= end {
			return append(text, w.out[start:end]...)
		}
		object := w.unsorted[next]
		text = append(text, w.out[start:object.start]...)
		for _, m := range object.members {
			text = append(w.appendSorted(text, m.start, m.end), ',')
		}
		text, start = text[:len(text)-len(",")], object.end
	}
}

// decoded returns the content of a JSON string, without its quotes and with its escapes resolved.
func decoded(text []byte) []byte {
	if bytes.IndexByte(text, '\\') < 0 {
		return text[1 : len(text)-1]
	}
	var content string
	_ = json.Unmarshal(text, &content) // the input is valid JSON, so this cannot fail
	return []byte(content)
}

// string copies a string and canonicalizes its escapes.
func (w *writer) string() {
	w.copy(len(`"`))
	throughQuote := 0 // length of the input up to and including the next quote, which may be an escaped one
	for {
		if throughQuote <= 0 { // a new search after each escape would take quadratic time
			throughQuote = bytes.IndexByte(w.in, '"') + 1
		}
		backslash := bytes.IndexByte(w.in[:throughQuote], '\\')
		if backslash < 0 {
			w.copy(throughQuote)
			return
		}
		before := len(w.in)
		w.copy(backslash)
		w.escape()
		throughQuote -= before - len(w.in)
	}
}

// escape copies one escape, or writes its character if it needs no escaping.
func (w *writer) escape() {
	switch w.in[1] {
	case 'u':
		w.writeRune(w.readRune())
	case '/':
		w.out = append(w.out, '/')
		w.in = w.in[len(`\/`):]
	default:
		w.copy(len(`\n`))
	}
}

const unicodeEscapeBytes = len(`\u0000`)

// readRune reads an escape \uXXXX, or two if they are a surrogate pair.
func (w *writer) readRune() rune {
	r := codeUnit(w.in)
	w.in = w.in[unicodeEscapeBytes:]
	if !utf16.IsSurrogate(r) || !bytes.HasPrefix(w.in, []byte(`\u`)) {
		return r
	}
	pair := utf16.DecodeRune(r, codeUnit(w.in))
	if pair == utf8.RuneError {
		return r
	}
	w.in = w.in[unicodeEscapeBytes:]
	return pair
}

// writeRune writes a character of a string. Only quotes, backslashes, control characters and halves of
// surrogate pairs need an escape, and they get the shortest one.
func (w *writer) writeRune(r rune) {
	switch {
	case utf16.IsSurrogate(r):
		w.out = fmt.Appendf(w.out, `\u%04x`, r)
	case r < ' ' || r == '"' || r == '\\':
		quoted, _ := json.Marshal(string(r)) // it cannot fail for a string
		w.out = append(w.out, quoted[1:len(quoted)-1]...)
	default:
		w.out = utf8.AppendRune(w.out, r)
	}
}

// codeUnit parses the escape \uXXXX at the start of text.
func codeUnit(text []byte) rune {
	n, _ := strconv.ParseUint(string(text[len(`\u`):unicodeEscapeBytes]), 16, 16) // the input is valid JSON, so this cannot fail
	return rune(n)
}
