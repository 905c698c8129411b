//go:build unix

// Package procs starts the servers and workers of tests and of the demo. They exit with this process, on Linux even
// if it is killed.
//
// Not for services that must outlive this program, nor for short commands: use os/exec for these.
package procs

import (
	"cmp"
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

// Command describes what to run.
type Command struct {
	Path string
	Args []string
	// Dir is the working directory. Defaults to this process's.
	Dir string
	// Env is the complete environment. Defaults to an empty one; see Environ.
	Env []string
	// Output receives stdout and stderr. Defaults to the null device.
	Output *os.File
	// Credential is the user that the child runs as. Setting it requires this process to be root.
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
	cmd := exec.Command(c.Path, c.Args...)
	cmd.Dir = c.Dir
	cmd.Env = append([]string{}, c.Env...) // never nil, which would mean the environment of this process
	if c.Output != nil {
		cmd.Stdout, cmd.Stderr = c.Output, c.Output
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: c.Credential}
	endWithThread(cmd.SysProcAttr)

	p := &Process{cmd: cmd, stop: cmp.Or(c.StopSignal, syscall.SIGTERM), done: make(chan struct{})}
	started := make(chan error, 1)
	go p.run(started)
	if err := <-started; err != nil {
		return nil, fmt.Errorf("procs: start %s: %w", c.Path, err)
	}
	return p, nil
}

// run starts the child and waits for it, on one thread: Linux kills the child when the thread that started it
// exits.
func (p *Process) run(started chan<- error) {
	runtime.LockOSThread()
	err := p.cmd.Start()
	started <- err
	if err != nil {
		return
	}

	p.err = p.cmd.Wait()
	group := -p.cmd.Process.Pid
	_ = syscall.Kill(group, syscall.SIGKILL) // kills whatever the child has started
	close(p.done)
}

// StartServer starts a server, writes its output to logFile, and calls ready until that returns nil.
// It returns syscall.EADDRINUSE if another program has the server's port, as loopback.Listen expects,
// and other errors with the end of the log.
func StartServer(ctx context.Context, c Command, logFile string, ready func(ctx context.Context) error) (*Process, error) {
	output, err := os.Create(logFile)
	if err != nil {
		return nil, fmt.Errorf("procs: open log: %w", err)
	}
	defer func() { _ = output.Close() }() // the server keeps its own handle of the file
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
			log := Tail(logFile)
			if strings.Contains(strings.ToLower(log), "address already in use") {
				return nil, syscall.EADDRINUSE
			}
			return nil, fmt.Errorf("procs: %s exited during startup: %w\n%s", c.Path, p.err, log)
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
	const tailBytes = 4 << 10
	from := max(0, len(text)-tailBytes)
	return strings.TrimSpace(string(text[from:]))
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

// Signal sends a signal to the child. It returns os.ErrProcessDone if the child has exited.
func (p *Process) Signal(signal syscall.Signal) error { return p.cmd.Process.Signal(signal) }

// Kill kills the child and waits for it to exit.
func (p *Process) Kill() {
	_ = p.Signal(syscall.SIGKILL)
	<-p.done
}

// Stop sends the stop signal, and kills the child if it has not exited after grace. It first resumes the child, in case
// SIGSTOP has paused it.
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
