package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/examples/internal/runner"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/pgtest"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
)

const (
	workers      = 2
	startTimeout = time.Minute // how long a worker may take to start
)

// stack has the servers and the workers.
type stack struct {
	runner.Stack // its Redis has no persistence
	postgresURL  string
	env          []string // the environment of the engine's processes
	workerURLs   []string
	logFiles     []string // one for each worker
}

// start starts everything. Call Stop even if it fails.
func (s *stack) start(ctx context.Context) error {
	if err := s.Start(ctx); err != nil {
		return err
	}
	postgres, err := pgtest.Run(ctx)
	if err != nil {
		return err
	}
	s.OnStop(postgres.Close)
	s.postgresURL = postgres.URL()

	s.env = append(procs.Environ("TEMPORAL_", "REDIS_", "PG", "DATABASE_URL", "METRICS_ADDRESS"),
		"DATABASE_URL="+s.postgresURL, "REDIS_URL="+s.RedisURL, "TEMPORAL_ADDRESS="+s.TemporalAddress)
	for i := range workers {
		logFile := filepath.Join(s.Dir, fmt.Sprintf("worker-%d.log", i+1))
		if _, err := loopback.Listen(func(port int) error { return s.startWorker(ctx, loopback.Address(port), logFile) }); err != nil {
			return err
		}
	}
	return nil
}

func (s *stack) startWorker(ctx context.Context, address, logFile string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	path, err := runner.Program("engine")
	if err != nil {
		return err
	}
	url := "http://" + address
	command := procs.Command{Path: path, Args: []string{"worker"}, Env: append(slices.Clone(s.env), "METRICS_ADDRESS="+address)}
	process, err := procs.StartServer(ctx, command, logFile, func(ctx context.Context) error {
		_, err := get(ctx, url+"/readyz")
		return err
	})
	if err != nil {
		return err
	}
	s.OnStop(func() { process.Stop(runner.StopTimeout) })
	s.workerURLs = append(s.workerURLs, url)
	s.logFiles = append(s.logFiles, logFile)
	return nil
}

// workerLogs returns the ends of the workers' logs, to join with an error.
func (s *stack) workerLogs() (logs error) {
	for _, file := range s.logFiles {
		logs = errors.Join(logs, fmt.Errorf("the end of %s:\n%s", filepath.Base(file), procs.Tail(file)))
	}
	return logs
}
