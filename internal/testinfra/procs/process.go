//go:build unix

// Package procs starts the servers and workers of tests and of the demo. They end with this
// process, on Linux even if it is killed.
//
// Not for services that must outlive this program, nor for short commands: use os/exec for these.
package procs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Command says what to run.
type Command struct {
	Path string
	Args []string
	// Dir is the working directory. Defaults to that of this process.
	Dir string
	// Env is the complete environment. Defaults to an empty one; see Environ.
	Env []string
	// Output receives stdout and stderr. Defaults to the null device.
	Output *os.File
	// Credential is the user to run as, for a parent that is root.
	Credential *syscall.Credential
	// StopSignal is what Stop sends before SIGKILL. Defaults to SIGTERM.
	StopSignal syscall.Signal
}

// Process is a child process. It is safe for concurrent use.
type Process struct {
	cmd  *exec.Cmd
	stop syscall.Signal
	done chan struct{}
	err  error // written before done is closed
}

// Start runs the command in a process group of its own, which Ctrl-C in a terminal does not reach.
func Start(c Command) (*Process, error) {
	p := &Process{cmd: exec.Command(c.Path, c.Args...), stop: c.StopSignal, done: make(chan struct{})}
	if p.stop == 0 {
		p.stop = syscall.SIGTERM
	}
	p.cmd.Dir, p.cmd.Env = c.Dir, append([]string{}, c.Env...)
	if c.Output != nil {
		p.cmd.Stdout, p.cmd.Stderr = c.Output, c.Output
	}
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: c.Credential}
	endWithThread(p.cmd.SysProcAttr)
	started := make(chan error, 1)
	go func() {
		// Linux ends the child with the thread that started it. So this thread waits for the child.
		runtime.LockOSThread()
		err := p.cmd.Start()
		started <- err
		if err != nil {
			return
		}
		p.err = p.cmd.Wait()
		_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) // what the child has started
		close(p.done)
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("procs: start %s: %w", c.Path, err)
	}
	return p, nil
}

// StartServer starts a server, writes its output to logFile, and calls ready until that returns nil.
// It returns syscall.EADDRINUSE if another program has the server's port, as loopback.Listen expects,
// and other errors with the end of the log.
func StartServer(ctx context.Context, c Command, logFile string, ready func(ctx context.Context) error) (*Process, error) {
	output, err := os.Create(logFile)
	if err != nil {
		return nil, fmt.Errorf("procs: open log: %w", err)
	}
	defer func() { _ = output.Close() }() // the server has its own
	c.Output = output
	p, err := Start(c)
	if err != nil {
		return nil, err
	}
	for {
		err = ready(ctx)
		if err == nil {
			return p, nil
		}
		select {
		case <-p.done:
			if log := Tail(logFile); !strings.Contains(strings.ToLower(log), "address already in use") {
				return nil, fmt.Errorf("procs: %s ended at once: %w\n%s", c.Path, p.err, log)
			}
			return nil, syscall.EADDRINUSE
		case <-ctx.Done():
			p.Kill()
			return nil, fmt.Errorf("procs: %s is not ready: %w: %w\n%s", c.Path, ctx.Err(), err, Tail(logFile))
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// Tail returns the end of a log.
func Tail(logFile string) string {
	text, err := os.ReadFile(logFile)
	if err != nil {
		return "no log: " + err.Error()
	}
	return strings.TrimSpace(string(text[max(0, len(text)-4<<10):]))
}

// Err returns nil while the child runs and after exit code 0, else an *exec.ExitError.
func (p *Process) Err() error {
	select {
	case <-p.done:
		return p.err
	default:
		return nil
	}
}

// Signal sends a signal to the child. It returns os.ErrProcessDone if that has ended.
func (p *Process) Signal(signal syscall.Signal) error { return p.cmd.Process.Signal(signal) }

// Kill kills the child and waits for its end.
func (p *Process) Kill() {
	_ = p.Signal(syscall.SIGKILL)
	<-p.done
}

// Stop sends the stop signal, also to a child that SIGSTOP has paused, and kills it after grace.
func (p *Process) Stop(grace time.Duration) {
	_ = p.Signal(syscall.SIGCONT)
	_ = p.Signal(p.stop)
	select {
	case <-p.done:
	case <-time.After(grace):
		p.Kill()
	}
}

// Environ returns the environment of this process without the variables whose names have one of
// the prefixes: Environ("TEMPORAL_", "REDIS_").
func Environ(without ...string) []string {
	return slices.DeleteFunc(os.Environ(), func(entry string) bool {
		return slices.ContainsFunc(without, func(prefix string) bool { return strings.HasPrefix(entry, prefix) })
	})
}
