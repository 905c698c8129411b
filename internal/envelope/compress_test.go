package envelope

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

var compressions = []string{S2, Zstd}

// smallLimit is a limit in bytes that the short values of these tests stay under.
const smallLimit = 1000

func TestCompression_round_trip(t *testing.T) {
	t.Parallel()
	noise := make([]byte, 5000)
	_, _ = rand.Read(noise)
	const withS2, withZstd = flagS2 | flagDictionary, flagZstd | flagDictionary
	config := `{"agent":{"actions":[{"id":"analyze","prompt":"Analyze it"}],"id":"a"},"id":"x","type":"basic"}`
	for name, test := range map[string]struct {
		plain []byte
		flags map[string]byte // by compression; none means that the value stays as it is
	}{
		"empty":           {},
		"short":           {plain: []byte(`{"a":1}`)},
		"noise":           {plain: noise},
		"above the limit": {plain: bytes.Repeat([]byte("x"), minLimit+1)},
		"config": {
			plain: []byte(config),
			flags: map[string]byte{S2: withS2, Zstd: withZstd},
		},
		"with dictionary": {
			plain: bytes.Repeat([]byte("0123456789abcdef"), s2Limit/16),
			flags: map[string]byte{S2: withS2, Zstd: withZstd},
		},
		"beyond the dictionary": {
			plain: bytes.Repeat([]byte("0123456789abcdef"), s2Limit/16+1),
			flags: map[string]byte{S2: flagS2, Zstd: withZstd},
		},
	} {
		for _, c := range compressions {
			body, flags := compress(c, test.plain, minLimit)
			if flags != test.flags[c] {
				t.Errorf("%s, %s: got flags %x; want %x", name, c, flags, test.flags[c])
			}
			if flags == 0 && !bytes.Equal(body, test.plain) {
				t.Errorf("%s, %s: got other bytes without flags; want the value", name, c)
			}
			if flags != 0 && len(body) >= len(test.plain) {
				t.Errorf("%s, %s: got %d bytes; want fewer than %d", name, c, len(body), len(test.plain))
			}
			got, err := decompress(flags, body, minLimit)
			if err != nil || !bytes.Equal(got, test.plain) {
				t.Errorf("%s, %s: got %d bytes, %v; want the %d of the value", name, c, len(got), err, len(test.plain))
			}
		}
	}
}

// Stored values need every byte of the dictionary, so it must never change.
func TestDictionary_never_changes(t *testing.T) {
	t.Parallel()
	const want = "533e03177e8ccd461def36c9830b80e1d147b3f17b6bed14810d89520ab88016"
	digest := sha256.Sum256(append(bytes.Clone(dictionary1Tables), dictionary1...))
	if got := hex.EncodeToString(digest[:]); got != want {
		t.Fatalf("got the dictionary %s; want %s. A new dictionary needs a new id", got, want)
	}
}

// The first release with compression stored these values.
func TestCompression_reads_values_of_the_first_release(t *testing.T) {
	t.Parallel()
	const plain = `{"agent":{"id":"reviewer","instructions":"You are a careful analyst."},"id":"x","timeout":"5m","type":"basic"}`
	for name, stored := range map[string]struct {
		flags byte
		body  string
	}{
		"s2":   {flagS2 | flagDictionary, "016e6e3d511a9b081076696577650efd14620b011a07351a482b04742e15f50e3f1101ab150010007d"},
		"zstd": {flagZstd | flagDictionary, "016e28b52ffd01000115010050766965776572742e787d08fc2ed1605675e2efa50515ea2f97c3d213a9a9ae031b"},
	} {
		body, err := hex.DecodeString(stored.body)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := decompress(stored.flags, body, smallLimit); err != nil || string(got) != plain {
			b, f := compress(name, []byte(plain), smallLimit)
			t.Errorf("%s: got %q, %v; compress now gives %x %x", name, got, err, f, b)
		}
	}
}

func TestCompression_reports_an_unknown_dictionary_as_a_newer_format(t *testing.T) {
	t.Parallel()
	for _, c := range compressions {
		body, flags := compress(c, bytes.Repeat([]byte("abc"), 100), smallLimit)
		body[0] = dictionaryID + 1
		if _, err := decompress(flags, body, smallLimit); !errors.Is(err, ErrNewerFormat) || !strings.Contains(err.Error(), "dictionary 2") {
			t.Errorf("%s: got %v; want ErrNewerFormat", c, err)
		}
	}
}

func TestCompression_reports_damaged_values(t *testing.T) {
	t.Parallel()
	plain := bytes.Repeat([]byte("abc"), 100)
	for _, c := range compressions {
		body, flags := compress(c, plain, smallLimit)
		other := bytes.Clone(body)
		other[1]++ // the stored size
		for name, bad := range map[string]struct {
			flags byte
			body  []byte
		}{
			"empty":                 {flags, nil},
			"no size":               {flags, body[:1]},
			"truncated":             {flags, body[:len(body)-1]},
			"one byte more":         {flags, append(bytes.Clone(body), ' ')},
			"wrong size":            {flags, other},
			"no dictionary":         {flags, append([]byte{0}, body[1:]...)},
			"both compressions":     {flags | flagS2 | flagZstd, body},
			"only a dictionary":     {flagDictionary, body},
			"the other compression": {flags ^ flagS2 ^ flagZstd, body},
		} {
			if _, err := decompress(bad.flags, bad.body, smallLimit); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s, %s: got %v; want ErrCorrupt", c, name, err)
			}
		}
	}
}

const bombSize = 100 << 20

type bomb struct {
	flags byte
	data  []byte
}

// bombs returns small compressed values that decompress to 100 MB of zeros. They are built once,
// because that is slow with the race detector.
var bombs = sync.OnceValues(func() (map[string]bomb, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	zeros := make([]byte, 1<<20)
	write := func() error {
		for range bombSize / len(zeros) {
			if _, err := encoder.Write(zeros); err != nil {
				return err
			}
		}
		return encoder.Close()
	}
	var sized, stream bytes.Buffer // a stream's frame does not contain its size
	encoder.ResetContentSize(&sized, bombSize)
	if err := write(); err != nil {
		return nil, err
	}
	encoder.Reset(&stream)
	if err := write(); err != nil {
		return nil, err
	}
	return map[string]bomb{
		"s2":          {flagS2, s2.Encode(nil, make([]byte, bombSize))},
		"zstd":        {flagZstd, sized.Bytes()},
		"zstd stream": {flagZstd, stream.Bytes()},
	}, nil
})

// This test is not parallel, because it measures the allocations of the process.
func TestCompression_rejects_a_bomb_before_it_allocates_memory(t *testing.T) {
	all, err := bombs()
	if err != nil {
		t.Fatal(err)
	}
	for name, bomb := range all {
		for size, want := range map[uint64]error{
			bombSize:     ErrTooLarge,
			minLimit + 1: ErrTooLarge,
			1 << 63:      ErrTooLarge,
			minLimit:     ErrCorrupt, // the size is wrong
			10:           ErrCorrupt,
		} {
			body := append(binary.AppendUvarint(nil, size), bomb.data...)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := decompress(bomb.flags, body, minLimit)
			runtime.ReadMemStats(&after)
			if !errors.Is(err, want) {
				t.Errorf("%s, claimed size %d: got %v; want %v", name, size, err, want)
			}
			if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 8<<20 {
				t.Errorf("%s, claimed size %d: allocated %d bytes; want at most %d", name, size, allocated, 8<<20)
			}
		}
	}
}
