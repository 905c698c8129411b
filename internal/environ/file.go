package environ

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"strings"
	"unicode/utf16"
)

// ReadText reads a text file as editors of any system save it: UTF-8 or UTF-16, with any line ends, and with
// byte-order marks, which a file that was joined from several has in its middle too. It returns UTF-8 with "\n".
//
// The error leaves out the file's name: the user may have given the secret itself in its place.
func ReadText(file string) (string, error) {
	content, err := os.ReadFile(file)
	if withPath, ok := errors.AsType[*fs.PathError](err); ok {
		return "", withPath.Err
	}
	if err != nil {
		return "", err
	}
	return strings.NewReplacer(string(byteOrderMark), "", "\r\n", "\n", "\r", "\n").Replace(decode(content)), nil
}

// decode returns text as UTF-8. UTF-16 begins with its mark, or else with an ASCII character, half of which is 0.
func decode(content []byte) string {
	switch {
	case bytes.HasPrefix(content, []byte{0xFF, 0xFE}), bytes.IndexByte(content, 0) == 1:
		return fromUTF16(content, binary.LittleEndian)
	case bytes.HasPrefix(content, []byte{0xFE, 0xFF}), bytes.IndexByte(content, 0) == 0:
		return fromUTF16(content, binary.BigEndian)
	}
	return string(content)
}

func fromUTF16(content []byte, order binary.ByteOrder) string {
	units := make([]uint16, len(content)/2)
	for i := range units {
		units[i] = order.Uint16(content[2*i:])
	}
	return string(utf16.Decode(units))
}

// ReadPEM is ReadText for certificates and keys. It also repairs two things for which encoding/pem
// skips a block without an error: indented lines, and files that were joined without a line end.
func ReadPEM(file string) ([]byte, error) {
	text, err := ReadText(file)
	if err != nil {
		return nil, err
	}
	text = strings.ReplaceAll(text, "----------BEGIN", "-----\n-----BEGIN")
	var repaired []byte
	for line := range strings.Lines(text) {
		repaired = append(repaired, strings.TrimSpace(line)+"\n"...)
	}
	return repaired, nil
}

// ReadKeyPair is tls.LoadX509KeyPair by ReadPEM.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
