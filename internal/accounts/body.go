package accounts

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"strconv"
	"sync"
)

const (
	bytesPerToken = 4
	// mediaBytes is the most that an image, a sound or a file counts: 1,600 tokens, as Anthropic's largest image.
	// Its base64 says little about its tokens.
	mediaBytes = 1600 * bytesPerToken
	// keptBytes is how much of each string or number a scan keeps.
	keptBytes = 128
)

var promptFields = []string{"messages", "prompt", "input", "inputs", "contents", "documents", "texts"}

// body is what the JSON body of a request says about its account and its cost.
type body struct {
	model     string
	hasPrompt bool // it has a field that only a model call has beside "model"
	textBytes int64
	maxOutput float64 // tokens
}

var readers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 16<<10) }}

// scanBody reads a body in constant memory; encoding/json would hold each string. It does not validate. A body that
// is no JSON object, such as an upload, gives the zero value.
func scanBody(from io.Reader) body {
	r, _ := readers.Get().(*bufio.Reader)
	r.Reset(from)
	defer readers.Put(r)
	defer r.Reset(nil)

	s := scanner{r: r}
	for s.next() {
		if s.depth == 0 {
			break
		}
	}
	return s.body
}

type scanner struct {
	body
	r       *bufio.Reader
	depth   int    // of objects and arrays
	isValue bool   // the last punctuation was a colon
	key     []byte // the last string that was no value
	token   []byte // the beginning of the last string or number
}

// next reads one token, and reports whether there was one.
func (s *scanner) next() bool {
	c, err := s.r.ReadByte()
	for err == nil && (c == ' ' || c == '\n' || c == '\r' || c == '\t') {
		c, err = s.r.ReadByte()
	}
	if err != nil || (s.depth == 0 && c != '{') {
		return false
	}
	s.textBytes++
	switch c {
	case '{', '[':
		s.depth++
	case '}', ']':
		s.depth--
	case '"':
		s.readString()
	case '0', '1', '2', '3', '4', '5', '6', '7', '8', '9':
		s.readNumber(c)
	}
	s.isValue = c == ':'
	return true
}

// readString reads the rest of a string, after its opening quote.
func (s *scanner) readString() {
	s.token = s.token[:0]
	var length int64
	backslashes := 0 // directly before the next byte
	for {
		chunk, err := s.r.ReadSlice('"')
		length += int64(len(chunk))
		text := bytes.TrimSuffix(chunk, []byte{'"'})
		s.token = append(s.token, text[:min(len(text), keptBytes-len(s.token))]...)

		others := len(bytes.TrimRight(text, `\`))
		if others > 0 {
			backslashes = 0
		}
		backslashes += len(text) - others
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		}
		if isEscaped := backslashes%2 == 1; err != nil || !isEscaped {
			break
		}
		backslashes = 0
	}

	switch {
	case !s.isValue:
		s.key = append(s.key[:0], s.token...)
		s.hasPrompt = s.hasPrompt || (s.depth == 1 && slices.Contains(promptFields, string(s.key)))
	case s.depth == 1 && string(s.key) == "model":
		s.model = string(s.token)
	case isMedia(s.key, s.token):
		length = min(length, mediaBytes)
	}
	s.textBytes += length
}

// isMedia reports whether the value of a key is base64, by its beginning.
func isMedia(key, value []byte) bool {
	if bytes.HasPrefix(value, []byte("data:")) {
		return bytes.Contains(value, []byte(";base64,"))
	}
	isText := bytes.ContainsRune(value, ' ') // Anthropic's plain-text documents are under "data" too
	return !isText && (string(key) == "data" || string(key) == "file_data" || string(key) == "bytes")
}

// readNumber reads the digits that follow the first.
func (s *scanner) readNumber(first byte) {
	s.token = append(s.token[:0], first)
	for len(s.token) < keptBytes {
		digit, err := s.r.Peek(1)
		if err != nil || digit[0] < '0' || digit[0] > '9' {
			break
		}
		s.token = append(s.token, digit[0])
		s.textBytes++
		_, _ = s.r.Discard(1) // Peek has it
	}
	if s.depth != 1 || !s.isValue {
		return
	}
	switch string(s.key) {
	case "max_tokens", "max_completion_tokens", "max_output_tokens":
		tokens, _ := strconv.ParseUint(string(s.token), 10, 32) // the largest value if it is too large
		s.maxOutput = float64(tokens)
	}
}
