package canonicaljson

import (
	"bytes"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Size returns the length of the canonical form of a JSON document, without allocating. The result for invalid JSON is
// at most len(text). [Of] takes many times the memory of a document, so Size finds one that is too large before that.
func Size(text []byte) (size int) {
	isInString := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			read, written := sizeOfEscape(text[i:])
			i, size = i+read-1, size+written
		case c == '"':
			isInString = !isInString
			size++
		case isInString || c > ' ':
			size++
		}
	}
	return size
}

// sizeOfEscape returns the length of the escape at the start of text, and of what writer.escape makes of it.
func sizeOfEscape(text []byte) (read, written int) {
	if bytes.HasPrefix(text, []byte(`\/`)) {
		return len(`\/`), len("/")
	}
	if len(text) < 2*unicodeEscapeBytes { // pad it, so that readRune stays in bounds even if it is cut off
		var padded [2 * unicodeEscapeBytes]byte
		copy(padded[:], text)
		read, written = sizeOfEscape(padded[:])
		return read, min(written, len(text))
	}
	if text[1] != 'u' {
		return len(`\n`), len(`\n`)
	}
	w := writer{in: text}
	r := w.readRune()
	read = len(text) - len(w.in)
	switch {
	case strings.ContainsRune("\"\\\b\f\n\r\t", r):
		return read, len(`\n`)
	case r < ' ' || utf16.IsSurrogate(r):
		return read, unicodeEscapeBytes
	}
	return read, utf8.RuneLen(r)
}
