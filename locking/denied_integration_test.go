//go:build integration

package locking

import (
	"cmp"
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestErrDenied_names_each_command_that_the_docs_require(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/acl.md")
	must(t, err)
	required := strings.Fields(regexp.MustCompile(`(?m)^    \+eval .*`).FindString(string(page)))
	if len(required) == 0 {
		t.Fatal("docs/acl.md lists no commands")
	}

	for _, rule := range required {
		command := strings.TrimPrefix(rule, "+")
		user := []string{"on", ">pw", "~*", "+@all"}
		for how, without := range map[string][]redistest.Option{
			"denied":  {redistest.WithUser("locks", append(user, "-"+command)...)},
			"renamed": {redistest.WithUser("locks", user...), redistest.WithConfig("rename-command", command, "other")},
		} {
			t.Run(command+" "+how, func(t *testing.T) {
				t.Parallel()
				server := redistest.Start(t, without...)
				open := func() *Manager { return openOn(t, longLeases, clientAs(t, server, "locks", "pw")) }
				err := useAPermit(t.Context(), open(), open())
				if !errors.Is(err, ErrDenied) || !regexp.MustCompile(`(?i)[ ']`+command+`[ ,']`).MatchString(err.Error()) {
					t.Errorf("got %v; want ErrDenied with the name of the command", err)
				}
			})
		}
	}
}

// useAPermit takes a permit through everything that can happen to it, and returns the first error.
func useAPermit(ctx context.Context, m, other *Manager) error {
	lease, err := m.Acquire(ctx, "limit", WithPlaces(1), WithTTL(time.Minute), noWait)
	if err != nil {
		return err
	}
	if _, err := other.Acquire(ctx, "limit", WithPlaces(1), noWait); !errors.Is(err, ErrNotAcquired) {
		return err
	}
	if err := cmp.Or(lease.Renew(ctx), lease.Release(ctx)); err != nil {
		return err
	}

	aheadOfTheClock := uint64(time.Now().Add(time.Minute).UnixMicro())
	if err := m.Raise(ctx, "lock", aheadOfTheClock); err != nil {
		return err
	}
	_, err = m.Acquire(ctx, "lock", noWait)
	return err
}
