package apirequest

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
	// BytesPerToken is how many bytes of text count as one token in an estimate.
	BytesPerToken = 4
	// mediaBytes is the most bytes that an image, a sound or a file adds to the estimate of a request. It equals 1,600
	// tokens, the cost of Anthropic's largest image. The length of base64 data says little about its tokens.
	mediaBytes = 1600 * BytesPerToken
	// keptBytes is how many bytes the scanner keeps from the beginning of each JSON string or number.
	keptBytes = 128
)

var promptFields = []string{"messages", "prompt", "input", "inputs", "contents", "documents", "texts"}

// Body holds the facts from a request's JSON body that select its account and estimate its cost: the model, the amount
// of text, and the limit on output tokens.
type Body struct {
	model     string
	hasPrompt bool // The body has one of the promptFields, which suggests a model call.
	TextBytes int64
	MaxOutput float64 // MaxOutput is the value of max_tokens, or of a field with the same meaning.
}

var readers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 16<<10) }}

// ScanBody reads a JSON body in constant memory, whereas encoding/json would hold each string in memory. It does not
// validate the JSON. For a body that is not a JSON object, such as an upload, it returns the zero value.
func ScanBody(from io.Reader) Body {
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
	return s.Body
}

type scanner struct {
	Body
	r       *bufio.Reader
	depth   int    // depth is the number of open objects and arrays.
	isValue bool   // The previous token was a colon, so the current token is the value of a field.
	key     []byte // key is the last string that did not follow a colon, usually a field's name.
	token   []byte // token holds the first keptBytes of the last string or number.
}

// next reads one JSON token, and reports whether there was one.
func (s *scanner) next() bool {
	c, err := s.r.ReadByte()
	for err == nil && (c == ' ' || c == '\n' || c == '\r' || c == '\t') {
		c, err = s.r.ReadByte()
	}
	if err != nil || (s.depth == 0 && c != '{') {
		return false
	}
	s.TextBytes++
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

// readString reads the rest of a JSON string after its opening quote, and adds the string's length to the estimate.
func (s *scanner) readString() {
	s.token = s.token[:0]
	var length int64
	backslashes := 0 // This counts the backslashes directly before the next byte. An odd number escapes a quote.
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
	s.TextBytes += length
}

// isMedia reports whether a JSON field holds base64 data, such as an image. value is only the beginning of the field's
// value.
func isMedia(key, value []byte) bool {
	if bytes.HasPrefix(value, []byte("data:")) {
		return bytes.Contains(value, []byte(";base64,"))
	}
	// Anthropic also puts plain-text documents under "data". Unlike base64, text has spaces.
	isText := bytes.ContainsRune(value, ' ')
	return !isText && (string(key) == "data" || string(key) == "file_data" || string(key) == "bytes")
}

// readNumber reads the rest of a number whose first digit was just read. If the number limits the request's output
// tokens, readNumber stores it in MaxOutput.
func (s *scanner) readNumber(first byte) {
	s.token = append(s.token[:0], first)
	for len(s.token) < keptBytes {
		digit, err := s.r.Peek(1)
		if err != nil || digit[0] < '0' || digit[0] > '9' {
			break
		}
		s.token = append(s.token, digit[0])
		s.TextBytes++
		_, _ = s.r.Discard(1) // Discard cannot fail, because Peek has buffered the byte.
	}
	if s.depth != 1 || !s.isValue {
		return
	}
	switch string(s.key) {
	case "max_tokens", "max_completion_tokens", "max_output_tokens":
		// The error is ignored, because ParseUint returns its maximum for a number that is too large.
		tokens, _ := strconv.ParseUint(string(s.token), 10, 32)
		s.MaxOutput = float64(tokens)
	}
}
