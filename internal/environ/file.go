package environ

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ReadText reads a text file in UTF-8, or in UTF-16 with a byte-order mark, and returns UTF-8 in which
// all lines end with "\n". It removes byte-order marks everywhere: concatenated files have them in the middle too.
//
// The error omits the file name, because the user may have passed the secret itself instead.
func ReadText(file string) (string, error) {
	content, err := os.ReadFile(file)
	if withPath, ok := errors.AsType[*fs.PathError](err); ok {
		return "", withPath.Err
	}
	if err != nil {
		return "", err
	}
	if bytes.Contains(content[:min(2, len(content))], []byte{0}) { // half of the first character
		return "", errors.New("it seems to be UTF-16 without a byte-order mark; save it as UTF-8")
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), content)
	return normalizer.Replace(string(text)), err
}

var normalizer = strings.NewReplacer(
	string(byteOrderMark), "",
	"\r\n", "\n",
	"\r", "\n",
)

// ReadPEM is ReadText for certificates and keys. It also repairs two things that make encoding/pem
// silently skip a block: indented lines, and files that were concatenated without a line break.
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

// ReadKeyPair is like tls.LoadX509KeyPair, but reads the files with ReadPEM.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil && hasPassphrase(string(key)) {
		return pair, errors.New("the key is encrypted with a passphrase, which is not supported; " +
			"use a decrypted copy: openssl pkey -in encrypted.key -out decrypted.key")
	}
	return pair, err
}

// hasPassphrase reports whether a PEM file has an encrypted key, in PKCS #8 or in OpenSSL's older format.
func hasPassphrase(pem string) bool {
	return strings.Contains(pem, "BEGIN ENCRYPTED PRIVATE KEY") || strings.Contains(pem, "Proc-Type: 4,ENCRYPTED")
}

// maxPasswordFile is the size of the largest password file that is read. It is several times the size of
// the access tokens of cloud providers, in bytes.
const maxPasswordFile = 64 << 10

// ReadPassword is ReadText for a file with one line, which it returns without the white space around it.
func ReadPassword(file string) (string, error) {
	info, err := os.Stat(file)
	switch {
	case err != nil: // ReadText below reports the error
	case !info.Mode().IsRegular(): // reading a pipe would block
		return "", errors.New("it is not a regular file")
	case info.Size() > maxPasswordFile:
		return "", errors.New("it is larger than 64 KiB")
	}

	text, err := ReadText(file)
	password := trim(text)
	switch {
	case err != nil:
		return "", err
	case password == "":
		return "", errors.New("it is empty")
	case strings.Contains(password, "\n"):
		return "", errors.New("it has several lines")
	}
	return password, nil
}
