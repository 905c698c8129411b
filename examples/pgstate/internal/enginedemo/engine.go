package main

import (
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/examples/internal/runner"
)

// task is a normalized task, as `engine check` prints it.
type task struct {
	ID, Prompt string
	Needs      []string
	Critical   bool
	Duration   time.Duration
}

// readTasks runs `engine check` on a file, and returns the tasks that it prints. No server has to be running.
func readTasks(ctx context.Context, file string) (tasks []task, _ error) {
	out, err := runEngine(ctx, nil, "check", file)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(out, &tasks)
	return tasks, err
}

// runEngine runs a command of the engine to its end, and returns its output.
func runEngine(ctx context.Context, env []string, args ...string) ([]byte, error) {
	path, err := runner.Program("engine")
	if err != nil {
		return nil, err
	}
	command := exec.CommandContext(ctx, path, args...) //nolint:gosec // our own program, without a shell
	command.Env = env
	out, err := command.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		return nil, errors.New(strings.TrimSpace(string(exit.Stderr)))
	}
	return out, err
}
