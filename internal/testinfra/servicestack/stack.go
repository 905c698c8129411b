// Package servicestack runs examples/service with Redis, Temporal and a mock LLM API, for `make service` and for tests. It
// is separate from the example, so that a copy of the example needs no internal package.
package servicestack

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// stopGrace is how long a process of the service may take to stop.
const stopGrace = 30 * time.Second

// Stack is the service and its servers. Start sets the fields.
type Stack struct {
	URL, RedisURL string
	Keys          map[string]string // API keys, by tenant
	Dir           string            // the directory that contains api.log and worker.log
	API, Worker   Process

	stops []func() // cleanup functions, which Stop calls in reverse order
}

// Process is one process of the service.
type Process struct {
	*procs.Process
	MetricsURL string
}

// Start builds and starts everything. The mock LLM API calls think before each response. Call Stop even if Start fails.
func (s *Stack) Start(ctx context.Context, think func(ctx context.Context, input string)) (err error) {
	s.Dir, err = os.MkdirTemp("", "service-")
	if err != nil {
		return err
	}
	s.onStop(func() { _ = os.RemoveAll(s.Dir) })
	if err := s.build(ctx); err != nil {
		return err
	}
	redis, err := redistest.Run(ctx, s.Dir, redistest.WithConfig("maxmemory", "256mb"))
	if err != nil {
		return err
	}
	s.onStop(redis.Close)
	temporal, err := devserver.Start(ctx, map[string]string{"matching.useNewMatcher": "true", "matching.enableFairness": "true"})
	if err != nil {
		return err
	}
	s.onStop(temporal.Stop)
	llm := httptest.NewServer(mockLLM(think))
	s.onStop(llm.Close)
	address, err := s.reserveAddress()
	if err != nil {
		return err
	}

	s.URL, s.RedisURL = "http://"+address, redis.URL()
	s.Keys = map[string]string{"acme": rand.Text(), "beta": rand.Text()}
	env := []string{
		"HOME=" + s.Dir, // so that no profile of Temporal's CLI applies
		"REDIS_URL=" + s.RedisURL, "TEMPORAL_ADDRESS=" + temporal.Addr(), "LLM_URL=" + llm.URL, "LLM_KEY=mock",
		"API_ADDRESS=" + address, "TENANT_KEYS=acme:" + s.Keys["acme"] + ",beta:" + s.Keys["beta"],
	}
	s.Worker, err = s.startProcess(ctx, "worker", env, func(metrics string) string { return metrics + "/readyz" })
	if err != nil {
		return err
	}
	s.API, err = s.startProcess(ctx, "api", env, func(string) string { return s.URLOf("acme") })
	return err
}

// URLOf returns the address of the API with a tenant's login.
func (s *Stack) URLOf(tenant string) string {
	return strings.Replace(s.URL, "//", "//"+tenant+":"+s.Keys[tenant]+"@", 1)
}

// Stop stops what Start has started.
func (s *Stack) Stop() {
	for _, stop := range slices.Backward(s.stops) {
		stop()
	}
}

func (s *Stack) onStop(stop func()) { s.stops = append(s.stops, stop) }

func (s *Stack) program() string { return filepath.Join(s.Dir, "service") }

func (s *Stack) build(ctx context.Context) (err error) {
	build := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", s.program(), "./examples/service")
	build.Dir, err = devserver.Root()
	if err != nil {
		return err
	}
	if output, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build examples/service: %w\n%s", err, output)
	}
	return nil
}

func (s *Stack) reserveAddress() (string, error) {
	port, err := loopback.Port()
	if err != nil {
		return "", err
	}
	s.onStop(func() { loopback.Release(port) })
	return loopback.Address(port), nil
}

// startProcess starts the service in the given role, and waits until the URL from readyURL responds with 200.
func (s *Stack) startProcess(ctx context.Context, role string, env []string, readyURL func(metrics string) string) (Process, error) {
	address, err := s.reserveAddress()
	if err != nil {
		return Process{}, err
	}
	command := procs.Command{Path: s.program(), Args: []string{role}, Env: append([]string{"METRICS_ADDRESS=" + address}, env...)}
	ready := func(ctx context.Context) error { return probe(ctx, readyURL("http://"+address)) }
	process, err := procs.StartServer(ctx, command, filepath.Join(s.Dir, role+".log"), ready)
	if err != nil {
		return Process{}, err
	}
	s.onStop(func() { process.Stop(stopGrace) })
	return Process{Process: process, MetricsURL: "http://" + address + "/metrics"}, nil
}

func probe(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("not ready: %s", response.Status)
	}
	return nil
}
