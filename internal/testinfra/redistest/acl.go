//go:build unix

package redistest

import (
	"bytes"
	"os"
	"regexp"
)

var disabledUser = regexp.MustCompile(`(?m)^ *user \S+ off `)

// ReadACL reads a file with ACL rules, such as docs/acl.md, and enables its users as the manual says. Their password is
// SECRET. The user default stays off.
func ReadACL(file string) ([]byte, error) {
	text, err := os.ReadFile(file)
	return disabledUser.ReplaceAllFunc(text, func(start []byte) []byte {
		if bytes.Contains(start, []byte("user default ")) {
			return start
		}
		return bytes.Replace(start, []byte(" off "), []byte(" on >SECRET "), 1)
	}), err
}
