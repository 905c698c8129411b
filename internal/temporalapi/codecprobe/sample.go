package codecprobe

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"encoding/base64"
	"encoding/hex"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"

	"github.com/klauspost/compress/zstd"
	commonpb "go.temporal.io/api/common/v1"
)

// sample returns 512 letters without repetitions. Compressors that only replace repetitions, such as Snappy and LZ4,
// leave it as it is.
func sample() string {
	random := rand.New(rand.NewPCG(1, 1))
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	text := make([]byte, 512)
	for i := range text {
		text[i] = letters[random.IntN(len(letters))]
	}
	return string(text)
}

// otherCompression matches the encoding of a payload in a format that this package cannot decompress.
var otherCompression = regexp.MustCompile(`(?i)^(?:\w+/)?(?:x-)?(?:br|brotli|bzip2|bz2|xz|lzma|lzw|lzo)$`)

// maxLayers is enough for three codecs in a row, each of which adds an encoding and a protobuf.
const maxLayers = 6

// isReadable reports whether a reader without a key finds the sample in data.
func isReadable(data []byte) bool { return contains(data, []byte(sample()[200:232]), maxLayers) }

func contains(data, text []byte, layers int) bool {
	if bytes.Contains(data, text) {
		return true
	}
	return layers > 0 && slices.ContainsFunc(decodings(data), func(decoded []byte) bool { return contains(decoded, text, layers-1) })
}

// decodings returns what the common formats make of data. It ignores errors, because most formats are the wrong one.
func decodings(data []byte) (all [][]byte) {
	read := func(r io.Reader, err error) {
		if err == nil {
			decoded, _ := io.ReadAll(io.LimitReader(r, 1<<20))
			all = append(all, decoded)
		}
	}
	read(zlib.NewReader(bytes.NewReader(data)))
	read(gzip.NewReader(bytes.NewReader(data)))
	read(flate.NewReader(bytes.NewReader(data)), nil)
	if r, err := zstd.NewReader(bytes.NewReader(data), zstd.WithDecoderConcurrency(1)); err == nil {
		read(r, nil)
		r.Close()
	}

	// A codec encodes the protobuf of a whole payload, which may be the result of another codec.
	var inner commonpb.Payload
	if inner.Unmarshal(data) == nil {
		all = append(all, inner.GetData())
	}
	for _, text := range encodedText.FindAll(data, 1) {
		read(hex.NewDecoder(bytes.NewReader(text)), nil)
		for _, encoding := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
			read(base64.NewDecoder(encoding, bytes.NewReader(text)), nil)
		}
	}
	return slices.DeleteFunc(all, func(decoded []byte) bool { return len(decoded) == 0 })
}

var encodedText = regexp.MustCompile(`[\w+/-]{256,}`)
