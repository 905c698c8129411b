package leak

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestCheck_fails_only_for_what_the_tests_have_left(t *testing.T) {
	write := func(t *testing.T, dir string) {
		testinfra.Must(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	}
	for name, test := range map[string]struct {
		leave          func(*testing.T)
		code, wantCode int
	}{
		"nothing":                      {leave: func(*testing.T) {}},
		"a failure":                    {leave: func(*testing.T) {}, code: 2, wantCode: 2},
		"a file":                       {leave: func(t *testing.T) { write(t, os.Getenv("TMPDIR")) }, wantCode: 1},
		"a goroutine":                  {leave: func(t *testing.T) { go func() { <-t.Context().Done() }() }, wantCode: 1},
		"a goroutine that ends slowly": {leave: func(*testing.T) { go func() { <-time.After(time.Second) }() }},
	} {
		t.Run(name, func(t *testing.T) {
			shared := t.TempDir()
			t.Setenv("TMPDIR", shared)
			t.Setenv(checkedEnv, "")
			got := Check(func() int {
				write(t, shared) // as another program would
				test.leave(t)
				return test.code
			})
			if got != test.wantCode {
				t.Errorf("got exit code %d; want %d", got, test.wantCode)
			}
		})
	}
}
