//go:build integration && nightly && linux

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestCommands_in_a_terminal_show_what_workers_report_before_a_long_scan(t *testing.T) {
	t.Parallel()
	r := newLargeRedis(t, 60_000, 30*time.Millisecond)
	want := map[string]string{
		"limits":        `busy +limit +full +1/1.*The scan also found:.*asleep +limit +- +1/5`,
		"locks":         `Locks with waiters:.*contended.*busy.*All locks:.*quiet.*asleep`,
		"limits --json": `^scanning Redis: \w+ of 60k keys.*\x1b\[K\[.*"asleep".*"busy"`,
	}
	screens := make(map[string]*os.File)
	for command := range want {
		screens[command] = startInTerminal(t.Context(), t, r.env("viewer"), command)
	}
	for command, screen := range screens {
		got, _ := io.ReadAll(screen)
		if !regexp.MustCompile("(?s)" + want[command] + ".*exit 0$").Match(got) {
			t.Errorf("%s: got %q; want %s", command, got, want[command])
		}
	}
}

func TestLocksRelease_has_a_result_if_one_master_uses_up_the_timeout(t *testing.T) {
	t.Parallel()
	silent := redistest.Start(t)
	env := map[string]string{cli.LockURLsVariable: silent.URL() + "," + redistest.Start(t).URL() + "," + redistest.Start(t).URL()}
	must(t, silent.Pause())
	defer func() { _ = silent.Resume() }()
	if _, _, errs := runCLI(t, env, "locks", "release", "free", "--yes", "--timeout", "2s"); !strings.Contains(errs, "nobody holds") {
		t.Errorf("got %q; want to learn that nobody holds the lock", errs)
	}
}

// It logs the times for the manual. Each scan takes longer than the default of --timeout.
func TestLargeRedis_is_listed(t *testing.T) {
	const otherKeys, heldLocks = 5_000_000, 5000
	r := newLargeRedis(t, otherKeys, 2*time.Millisecond)
	for i := range heldLocks {
		r.acquire(fmt.Sprint("customer/", i))
	}

	for _, c := range []struct {
		user, command, want string
		times               int
	}{
		{user: "oncall", command: "locks release quiet --yes", want: "released quiet", times: 1},
		{user: "oncall", command: "limits set busy 1", want: "1/1", times: 1},
		{user: "viewer", command: "locks", want: "customer/", times: heldLocks},
		{user: "viewer", command: "locks --timeout 3s", want: "--timeout expired during the scan", times: 1},
		{user: "worker", command: "doctor", want: "from a sample", times: 1},
	} {
		started := time.Now()
		_, out, errs := runCLI(t, r.env(c.user), strings.Fields(c.command)...)
		t.Logf("%s: %v", c.command, time.Since(started).Round(time.Millisecond))
		if got := strings.Count(out+errs, c.want); got != c.times {
			t.Errorf("%s: got %q %d times, and the errors %q; want it %d times", c.command, c.want, got, errs, c.times)
		}
	}

	logTimesSince(t, time.Now(), "limits", startInTerminal(t.Context(), t, r.env("viewer"), "limits"), "full", "asleep", "exit 0")

	ctx, stop := context.WithTimeout(t.Context(), 10*time.Minute)
	defer stop()
	screen := bufio.NewScanner(startInTerminal(ctx, t, r.env("viewer"), "serve --listen 127.0.0.1:0"))
	var address string
	for address == "" && screen.Scan() {
		_, address, _ = strings.Cut(screen.Text(), "shown at ")
	}
	started := time.Now()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address+"/rows?view=limits", nil)
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	logTimesSince(t, started, "serve", response.Body, `"state":"full"`, "asleep")
}

// logTimesSince logs when each text appears. The texts have to be on different lines, in this order.
func logTimesSince(t *testing.T, started time.Time, command string, output io.Reader, texts ...string) {
	t.Helper()
	for lines := bufio.NewScanner(output); len(texts) > 0 && lines.Scan(); {
		if strings.Contains(lines.Text(), texts[0]) {
			t.Logf("%s shows %s: %v", command, texts[0], time.Since(started).Round(time.Millisecond))
			texts = texts[1:]
		}
	}
	if len(texts) > 0 {
		t.Errorf("%s did not show %q", command, texts)
	}
}

// startInTerminal runs a command in a pseudoterminal. Reading the screen fails when the command has ended.
func startInTerminal(ctx context.Context, t *testing.T, env map[string]string, command string) (screen *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	must(t, err)
	t.Cleanup(func() { _ = screen.Close() })
	var isLocked, number uint32
	for request, value := range map[uintptr]*uint32{syscall.TIOCSPTLCK: &isLocked, syscall.TIOCGPTN: &number} {
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, screen.Fd(), request, uintptr(unsafe.Pointer(value))); errno != 0 {
			t.Fatal(errno)
		}
	}
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	must(t, err)
	go func() {
		defer terminal.Close()
		_, _ = fmt.Fprint(terminal, "exit ", run(ctx, strings.Fields(command), cli.Streams{Out: terminal, Err: terminal}, clitest.LookupIn(env)))
	}()
	return screen
}
