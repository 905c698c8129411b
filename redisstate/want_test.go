package redisstate

import (
	"errors"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

var must = testinfra.Must

// errorOf returns only the error of a call: errorOf(s.Get(...)).
func errorOf[T any](_ T, err error) error { return err }

// wantError checks that err is want, in one short line that contains the texts.
func wantError(t *testing.T, what string, err, want error, texts ...string) {
	t.Helper()
	const maxBytes = 400
	if !errors.Is(err, want) {
		t.Errorf("%s: got %v; want %v", what, err, want)
		return
	}
	message := err.Error()
	if strings.Contains(message, "\n") || len(message) > maxBytes {
		t.Errorf("%s: got %q; want one line of at most %d bytes", what, message, maxBytes)
	}
	for _, text := range texts {
		if !strings.Contains(message, text) {
			t.Errorf("%s: got %q; want %q in it", what, message, text)
		}
	}
}

// wantCount checks the number that a method returns: wantCount(t, 1)(s.Delete(...)).
func wantCount(t testing.TB, want int) func(n int, err error) {
	t.Helper()
	return func(n int, err error) {
		t.Helper()
		if n != want || err != nil {
			t.Errorf("got %d, %v; want %d", n, err, want)
		}
	}
}

// wantListed checks how many configs a workflow has.
func wantListed(t *testing.T, s *Store, workflow string, want int) {
	t.Helper()
	wantCount(t, want)(s.Count(t.Context(), Scope{Workflow: workflow}))
}
