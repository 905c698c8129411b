package redisstate

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestSource_failures_are_reported_and_not_remembered(t *testing.T) {
	t.Parallel()
	databaseDown := errors.New("the database is down")
	for name, test := range map[string]struct {
		entry Entry
		err   error
		want  error
	}{
		"error":           {err: databaseDown, want: ErrSourceFailed},
		"cause":           {err: databaseDown, want: databaseDown},
		"panic":           {want: ErrSourceFailed},
		"another id":      {entry: Entry{ID: "b", Value: 1}, want: ErrSourceFailed},
		"no value":        {want: ErrInvalidValue},
		"too large value": {entry: Entry{Value: strings.Repeat("x", 200)}, want: ErrTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broken := true
			load := func(context.Context, Key) (Entry, error) {
				switch {
				case !broken:
					return Entry{Value: 1}, nil
				case name == "panic":
					panic("in the source")
				}
				return test.entry, test.err
			}
			s := newStore(t, newClient(t, newServer(t)), Options{MaxConfigBytes: 100, Source: SourceFunc(load)})
			_, err := s.Get(t.Context(), ID("a"))
			wantError(t, "get", err, test.want)
			if errors.Is(err, ErrNotFound) || errors.Is(err, ErrUnavailable) {
				t.Errorf("got %v; want only %v", err, test.want)
			}
			_, err = s.GetMany(t.Context(), ID("a"))
			wantError(t, "get many", err, test.want)
			broken = false
			if _, err := s.Get(t.Context(), ID("a")); err != nil {
				t.Errorf("got %v after the source worked again", err)
			}
		})
	}
}
