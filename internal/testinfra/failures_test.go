//go:build unix

package testinfra_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestFailures_are_listed_below_their_packages(t *testing.T) {
	t.Parallel()
	const output = `ok  	shop/cart	0.1s
--- FAIL: TestCharge (0.20s)
    --- FAIL: TestCharge/twice (0.10s)
        charge_test.go:12: got 2; want 1
FAIL
FAIL	shop/payments	0.3s
panic: test timed out after 30m0s
	running tests:
		TestShip (30m0s)

goroutine 1 [running]:
FAIL	shop/shipping	1800.0s
FAIL	shop/mail [build failed]
FAIL
`
	const want = `
These tests failed:
  shop/payments
    TestCharge
    TestCharge/twice
  shop/shipping
    panic: test timed out after 30m0s
    TestShip
  shop/mail [build failed]
Their output is in `
	file := filepath.Join(t.TempDir(), "tests.log")
	testinfra.Must(t, os.WriteFile(file, []byte(output), 0o600))
	got, err := exec.CommandContext(t.Context(), "../../scripts/failures.sh", file).Output()
	testinfra.Must(t, err)
	if string(got) != want+file+"\n" {
		t.Errorf("got %s; want %s", got, want+file)
	}
}
