package main

import (
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/notifier"
)

func TestErase_deletes_only_with_a_slash_and_without_open_workflows(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("acme/done", "r", ends(notifier.StatusSuccess))
	p.publish("acme/open", "r", runs)
	for _, step := range []struct {
		args, text string
		code       int
		isErased   bool
	}{
		{args: "acme", code: exitUsage, text: "such as customer-7/"},
		{args: "/", code: exitUsage, text: "such as customer-7/"},
		{args: "acme/", code: exitFailed, text: `"acme/open" (1 in all)`},
		{args: "acme/ --dry-run", text: "prevent the erasure, such as acme/open"},
		{args: "acme/ --dry-run --force", text: "Would delete:"},
		{args: "acme/ --force --temporal-namespace typo", text: "Found nothing of acme/ in temporal-redis:typo (scanned 0 keys)"},
		{args: "acme/ --force", text: "2 event logs\nNot deleted, but expires:", isErased: true},
		{args: "acme/", text: "scanned ", isErased: true},
	} {
		code, out, errs := runCLI(t, p.env(), strings.Fields("erase "+step.args)...)
		if code != step.code || !strings.Contains(out+errs, step.text) {
			t.Errorf("%s: got exit code %d and %q; want %d and %q", step.args, code, out+errs, step.code, step.text)
		}
		if keys := strings.Join(p.server.Keys(), " "); strings.Contains(keys, "acme") == step.isErased {
			t.Fatalf("%s: got the keys %s", step.args, keys)
		}
	}
}
