package environ_test

import (
	"encoding/binary"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/compozy/temporal-redis/internal/environ"
)

const mark = "\uFEFF"

func inUTF16(text string, order binary.AppendByteOrder) string {
	var encoded []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		encoded = order.AppendUint16(encoded, unit)
	}
	return string(encoded)
}

func fileWith(t *testing.T, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestReadText_reads_what_editors_of_any_system_save(t *testing.T) {
	t.Parallel()
	const text = "# Schlüssel\na:b\n"
	windows := strings.ReplaceAll(text, "\n", "\r\n")
	for name, content := range map[string]string{
		"plain":                         text,
		"carriage returns alone":        strings.ReplaceAll(text, "\n", "\r"),
		"UTF-8 with a mark":             mark + windows,
		"UTF-16 as PowerShell saves it": inUTF16(mark+windows, binary.LittleEndian),
		"UTF-16, big-endian":            inUTF16(mark+text, binary.BigEndian),
	} {
		if got, err := environ.ReadText(fileWith(t, content)); got != text || err != nil {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, text)
		}
	}
}

func TestReadPEM_loses_no_block_of_a_bundle(t *testing.T) {
	t.Parallel()
	first := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("first")}))
	second := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("second")}))
	for name, content := range map[string]string{
		"joined files with marks":   mark + first + mark + second,
		"joined without a line end": strings.TrimSpace(first) + mark + second,
		"indented":                  "  " + strings.ReplaceAll(first+second, "\n", "\n  "),
	} {
		text, err := environ.ReadPEM(fileWith(t, content))
		var got []string
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			got = append(got, string(block.Bytes))
		}
		if !slices.Equal(got, []string{"first", "second"}) || err != nil {
			t.Errorf("%s: got %q, %v; want both blocks", name, got, err)
		}
	}
}

func TestReadKeyPair_names_a_passphrase_as_the_cause(t *testing.T) {
	t.Parallel()
	cert := fileWith(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE"})))
	for key, isEncrypted := range map[*pem.Block]bool{
		{Type: "ENCRYPTED PRIVATE KEY"}: true,
		{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}}: true,
		{Type: "PRIVATE KEY"}: false,
	} {
		_, err := environ.ReadKeyPair(cert, fileWith(t, string(pem.EncodeToMemory(key))))
		if err == nil || strings.Contains(err.Error(), "passphrase") != isEncrypted {
			t.Errorf("%s: got %v; want an error that names a passphrase only for an encrypted key", key.Type, err)
		}
	}
}
