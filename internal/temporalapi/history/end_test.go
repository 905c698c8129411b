package history

import (
	"errors"
	"net/url"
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

func TestReasonHasNoQueryString(t *testing.T) {
	t.Parallel()
	got := ReasonOf(&url.Error{Op: "Post", URL: "https://api.example.com/v1/models/m:generate?alt=sse&key=SECRET", Err: errors.New("why?")})
	if want := `Post "https://api.example.com/v1/models/…?…": why?`; got != want {
		t.Errorf("got %q; want %q", got, want)
	}
}
