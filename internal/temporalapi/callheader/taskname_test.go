package callheader

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestTaskName_keeps_long_names_apart(t *testing.T) {
	t.Parallel()
	longest := strings.Repeat("ä", MaxTaskBytes/2)
	if got := TaskName(longest); got != longest {
		t.Errorf("got %q; want a name of MaxTaskBytes unchanged", got)
	}
	first, second := TaskName(longest+"1"), TaskName(longest+"2")
	if first == second || len(first) > MaxTaskBytes || !utf8.ValidString(first) || TaskName(first) != first {
		t.Errorf("got %q and %q; want two valid names that need no further truncation", first, second)
	}
}
