package history

import (
	"errors"
	"strings"
	"testing"
)

func TestReasonIsOneBoundedLine(t *testing.T) {
	t.Parallel()
	long := ReasonOf(errors.New("first\nsecond\t" + strings.Repeat("ü", 1024)))
	if len(long) > 1024 || strings.ContainsAny(long, "\n\t") || !strings.HasPrefix(long, "first second ü") {
		t.Errorf("got %d bytes: %q", len(long), long)
	}
}
