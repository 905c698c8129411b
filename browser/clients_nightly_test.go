//go:build nightly

package browser

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// The test opens an event stream for each of 5000 clients. They use several local addresses.
const (
	streams           = 5000
	streamsPerAddress = 100
)

func TestServe_sends_events_to_5000_clients(t *testing.T) {
	s := newScene(t)
	w := s.start("w", "checkout", "", 0)
	publish := func(task string) { w.task(0, task, 1, notifier.StatusRunning, "") }
	publish("first")
	server := s.serve()
	before := memoryMB(t, server.cmd)

	var first, second sync.WaitGroup
	address := strings.TrimPrefix(server.url, "http://")
	for i := range streams {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+i/streamsPerAddress))}}
		conn, err := dialer.DialContext(t.Context(), "tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		if _, err := fmt.Fprintf(conn, "GET /workflows/w/events HTTP/1.1\r\nHost: %s\r\n\r\n", address); err != nil {
			t.Fatal(err)
		}
		first.Add(1)
		second.Add(1)
		go func() {
			lines := bufio.NewScanner(conn)
			if skipTo(lines, `"first"`) {
				first.Done()
			}
			if skipTo(lines, `"second"`) {
				second.Done()
			}
		}()
	}
	waitForAll(t, &first)

	began := time.Now()
	publish("second")
	waitForAll(t, &second)
	t.Logf("%d clients had the event after %v; memory of the process %d MB, %d MB before",
		streams, time.Since(began).Round(time.Millisecond), memoryMB(t, server.cmd), before)
}

// skipTo reads up to a line that contains a text. It reports false if the stream ends before.
func skipTo(lines *bufio.Scanner, text string) bool {
	for lines.Scan() {
		if strings.Contains(lines.Text(), text) {
			return true
		}
	}
	return false
}

// waitForAll waits for a group, and fails the test after the timeout.
func waitForAll(t *testing.T, all *sync.WaitGroup) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		all.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(timeout):
		t.Fatal("some clients did not get the event")
	}
}

// memoryMB returns the resident memory of a process in MB.
func memoryMB(t *testing.T, cmd *exec.Cmd) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	_, after, _ := strings.Cut(string(text), "VmRSS:")
	var kB int
	if _, err := fmt.Sscan(after, &kB); err != nil {
		t.Fatal(err)
	}
	return kB / 1024
}
