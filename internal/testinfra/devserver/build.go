//go:build unix

package devserver

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"
)

const (
	cliPackage = "github.com/temporalio/cli/cmd/temporal"
	// reportEvery is how often a build reports its progress.
	reportEvery = 10 * time.Second
)

// build builds the Temporal CLI in the module in dir, and reports its progress.
func build(ctx context.Context, dir, program string, progress io.Writer) error {
	list := exec.CommandContext(ctx, "go", "list", "-mod=readonly", "-trimpath", "-deps", "-f", "{{if .Stale}}{{.ImportPath}}{{end}}", cliPackage)
	list.Dir = dir
	list.Stderr = progress // go list prints each module that it downloads
	stale, err := list.Output()
	if err != nil {
		return fmt.Errorf("devserver: go list in %s: %w", toolsDir, err)
	}

	// Benchmarks use this server, so it is optimized whatever GOFLAGS says.
	cmd := exec.CommandContext(ctx, "go", "build", "-v", "-mod=readonly", "-trimpath", "-gcflags=all=-dwarf=false", "-ldflags=-s -w",
		"-o", program, cliPackage)
	cmd.Dir = dir
	output, err := cmd.StderrPipe()
	if err != nil {
		return fmt.Errorf("devserver: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("devserver: go build in %s: %w", toolsDir, err)
	}
	report(output, len(bytes.Fields(stale)), reportEvery, progress)
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("devserver: go build in %s: %w", toolsDir, err)
	}
	return nil
}

// report reads the output of `go build -v` to its end. It counts the packages listed there, periodically prints how
// many of total are done, and passes all other lines through.
func report(output io.Reader, total int, every time.Duration, progress io.Writer) {
	lines := make(chan string)
	go func() {
		defer close(lines)
		scanner := bufio.NewScanner(output)
		for scanner.Scan() {
			lines <- scanner.Text()
		}
	}()
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	began := time.Now()
	built := 0
	for {
		select {
		case line, more := <-lines:
			switch {
			case !more:
				return
			case strings.ContainsAny(line, " \t:"): // not a package name
				_, _ = fmt.Fprintln(progress, line)
			default:
				built++
			}
		case <-ticker.C:
			_, _ = fmt.Fprintf(progress, "Temporal development server: %d of %d packages after %s\n",
				built, max(total, built), time.Since(began).Round(time.Second))
		}
	}
}
