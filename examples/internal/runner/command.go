// Package runner has helpers for the commands that run and check the examples. The package is not meant to be copied.
package runner

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9/logging"
	"golang.org/x/term"
)

// Exit codes.
const (
	exitFailed      = 1
	ExitUsage       = 2
	exitInterrupted = 130
)

// Main calls run with a context that Ctrl-C cancels, and exits with the code that run returns.
func Main(run func(context.Context) int) {
	logging.Disable() // log lines of go-redis would garble the table on the terminal
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C exits immediately
	os.Exit(run(ctx))
}

// Report prints a command's error, if there is one, and returns the exit code.
func Report(ctx context.Context, stderr io.Writer, command string, err error) int {
	switch {
	case err == nil:
		return 0
	case ctx.Err() != nil:
		fmt.Fprintf(stderr, "%s: interrupted\n", command)
		return exitInterrupted
	}
	fmt.Fprintf(stderr, "%s: %v\n", command, err)
	return exitFailed
}

// KeepOpen waits for Ctrl-C if out is a terminal, so that the user can look at the web UI.
func KeepOpen(ctx context.Context, out io.Writer, webURL string) {
	if file, ok := out.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		fmt.Fprintf(out, "\nThe web UI stays open until Ctrl-C: %s\n", webURL)
		<-ctx.Done()
	}
}

// Program returns the path of an executable in the same directory as this one.
func Program(name string) (string, error) {
	self, err := os.Executable()
	return filepath.Join(filepath.Dir(self), name), err
}

// Wait waits for d, or until ctx is done.
func Wait(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	<-ctx.Done()
}
