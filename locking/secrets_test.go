package locking

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
)

func TestValues_print_no_password(t *testing.T) {
	t.Parallel()
	const password = "canary-password"
	server := miniredis.RunT(t)
	server.RequireAuth(password)
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), Password: password})
	t.Cleanup(func() { _ = client.Close() })
	m, err := New(client, quiet(Options{}))
	wantErr(t, err, nil)
	lease := acquire(t, m, "r")
	_, refused := m.Acquire(t.Context(), "r", WithWait(0))
	release(t, lease)
	wantErr(t, m.Close(t.Context()), nil) // so that nothing changes while it is printed

	type host struct { // fmt calls no methods of such fields
		locks LockManager
		lease *Lease
	}
	var out bytes.Buffer
	for _, value := range []any{m, m.opts, lease, []*Lease{lease}, NewContext(t.Context(), lease), Again(lease), refused, host{m, lease}} {
		for verb := range strings.FieldsSeq("%v %+v %#v %s %q %x %d %t %p") {
			fmt.Fprintf(&out, verb+"\n", value)
		}
		slog.New(slog.NewTextHandler(&out, nil)).Info("text", "value", value)
		slog.New(slog.NewJSONHandler(&out, nil)).Info("JSON", "value", value)
	}
	for _, form := range []string{password, hex.EncodeToString([]byte(password))} {
		if strings.Contains(out.String(), form) {
			t.Errorf("the output has %s", form)
		}
	}
}
