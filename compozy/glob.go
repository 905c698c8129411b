package compozy

import (
	"fmt"
	"path"
	"strings"
)

// matches reports whether a channel matches a pattern of PSUBSCRIBE
// (https://redis.io/docs/latest/commands/psubscribe).
func matches(pattern, channel string) (bool, error) {
	ok, err := path.Match(withoutSlash(pattern), withoutSlash(channel))
	if err != nil {
		err = fmt.Errorf("%q is not a valid pattern: %w; close each [ with ], and put \\ before special characters", pattern, err)
	}
	return ok, err
}

// withoutSlash replaces the slash, the only character that path.Match treats differently from
// Redis, with a byte that does not occur in text.
func withoutSlash(s string) string { return strings.ReplaceAll(s, "/", "\x00") }

// mayMatchWorkflows reports whether a pattern may match workflow channels, judging by its text
// before the first special character.
func mayMatchWorkflows(pattern string) bool {
	special := strings.IndexAny(pattern, `*?[\`)
	if special < 0 {
		return strings.HasPrefix(pattern, workflowChannel)
	}
	plain := pattern[:special]
	return strings.HasPrefix(plain, workflowChannel) || strings.HasPrefix(workflowChannel, plain)
}
