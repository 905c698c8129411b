package envelope

import (
	_ "embed" // for the dictionary
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// Values of Envelope.Compression. A value that would not get smaller is stored uncompressed.
const (
	S2   = "s2"
	Zstd = "zstd"
)

// dictionary1 is text typical of configs: words of prompts, names of members, fragments of schemas
// and templates. References to its end take the fewest bytes. dictionary1Tables are the entropy
// tables that precede the text in a zstd dictionary. zstd.BuildDict generated them from prose and
// random tokens in configs.
//
// Never change a byte of either, since stored values depend on them. A better dictionary gets
// a new id, and readers must have it one release before writers use it.
var (
	//go:embed dictionary1.txt
	dictionary1 []byte
	//go:embed dictionary1.tables
	dictionary1Tables []byte
)

const (
	dictionaryID = 1 // identifies dictionary1 in stored values
	// s2Limit is the largest value in bytes that gets the dictionary with S2. With a dictionary, S2 finds
	// nothing to compress beyond that size.
	s2Limit = 64 << 10
)

// The whole process shares these coders, since their tables are much larger than a value. They are
// created on first use. They start no goroutines.
var (
	s2Dictionary = sync.OnceValue(func() *s2.Dict { return s2.MakeDict(dictionary1, []byte(`{"agent":{"actions":[{"id":"`)) })
	zstdEncoder  = sync.OnceValue(func() *zstd.Encoder {
		return must(zstd.NewWriter(nil,
			zstd.WithEncoderDict(slices.Concat(dictionary1Tables, dictionary1)),
			// Slower levels copy megabytes of tables for each small value, and save only one or
			// two percent with a dictionary.
			zstd.WithEncoderLevel(zstd.SpeedFastest),
			zstd.WithAllLitEntropyCompression(true), // base64 shrinks by a quarter even if nothing repeats
			zstd.WithEncoderCRC(false),              // the digest or the AEAD tag already protects the data
			zstd.WithLowerEncoderMem(true), zstd.WithWindowSize(128<<10)))
	})
	zstdDecoder = sync.OnceValue(func() *zstd.Decoder {
		return must(zstd.NewReader(nil,
			zstd.WithDecoderDicts(slices.Concat(dictionary1Tables, dictionary1)),
			zstd.WithDecoderLowmem(true), zstd.WithDecodeAllCapLimit(true)))
	})
)

// must returns the result of a constructor whose arguments are always valid.
func must[T any](v T, err error) T {
	if err != nil {
		panic("envelope: " + err.Error())
	}
	return v
}

// compress returns the body for plain, and its flags. A value over the limit stays uncompressed, since
// readers would reject it.
func compress(how string, plain []byte, limit int) (body []byte, flags byte) {
	if len(plain) > limit {
		return plain, 0
	}
	switch {
	case how == Zstd:
		flags = flagZstd | flagDictionary
	case how == S2 && len(plain) <= s2Limit:
		flags = flagS2 | flagDictionary
	case how == S2:
		flags = flagS2
	default:
		return plain, 0
	}

	if flags&flagDictionary != 0 {
		body = append(body, dictionaryID)
	}
	body = binary.AppendUvarint(body, uint64(len(plain)))
	body = encode(flags, body, plain)
	if len(body) >= len(plain) {
		return plain, 0
	}
	return body, flags
}

// encode appends the S2 block or the Zstandard frame of plain to body.
func encode(flags byte, body, plain []byte) []byte {
	switch {
	case flags&flagZstd != 0:
		return zstdEncoder().EncodeAll(plain, body)
	case flags&flagDictionary != 0:
		return append(body, s2Dictionary().EncodeBetter(nil, plain)...)
	}
	return append(body, s2.EncodeBetter(nil, plain)...)
}

// decompress is the inverse of compress. It checks that the decompressed size is at most
// limit bytes before it allocates anything. Errors wrap ErrCorrupt, ErrNewerFormat or
// ErrTooLarge.
func decompress(flags byte, body []byte, limit int) ([]byte, error) {
	switch flags & compressionFlags {
	case 0:
		return body, nil
	case flagDictionary, flagS2 | flagZstd, flagS2 | flagZstd | flagDictionary:
		return nil, fmt.Errorf("%w: its flags contradict each other", ErrCorrupt)
	}
	if flags&flagDictionary != 0 {
		if len(body) == 0 || body[0] == 0 {
			return nil, fmt.Errorf("%w: its dictionary id is malformed", ErrCorrupt)
		}
		if body[0] != dictionaryID {
			return nil, fmt.Errorf("%w (dictionary %d, supported up to %d)", ErrNewerFormat, body[0], dictionaryID)
		}
		body = body[1:]
	}

	size, data, ok := cutUvarint(body)
	if !ok {
		return nil, fmt.Errorf("%w: its size is malformed", ErrCorrupt)
	}
	if size > uint64(limit) {
		return nil, fmt.Errorf("%w: it would decompress to %d bytes; "+
			"if you trust it, raise Options.MaxConfigBytes (the limit here is %d)"+WhereOptionsAre, ErrTooLarge, size, limit)
	}
	plain, err := decode(flags, data, int(size))
	if err != nil || uint64(len(plain)) != size {
		return nil, fmt.Errorf("%w: it cannot be decompressed", ErrCorrupt)
	}
	return plain, nil
}

// decode decompresses data into at most size bytes.
func decode(flags byte, data []byte, size int) ([]byte, error) {
	plain := make([]byte, size)
	if flags&flagZstd != 0 {
		return zstdDecoder().DecodeAll(data, plain[:0])
	}
	if n, err := s2.DecodedLen(data); err != nil || n != size {
		return nil, s2.ErrCorrupt
	}
	if flags&flagDictionary != 0 {
		return s2Dictionary().Decode(plain, data)
	}
	return s2.Decode(plain, data)
}
