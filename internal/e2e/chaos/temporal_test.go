//go:build integration && chaos

package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/serviceerror"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
)

// temporalServer is the Temporal server of a round.
type temporalServer struct {
	port         int
	command      procs.Command
	process      *procs.Process
	starts       int // each has its own log
	isRestarting atomic.Bool
}

func (r *round) startTemporal(t *testing.T) {
	// These settings save processor time. No round lists workflows.
	settings := map[string]string{
		"matching.numTaskqueueReadPartitions":   "1",
		"matching.numTaskqueueWritePartitions":  "1",
		"history.visibilityProcessorMaxPollRPS": "1",
		"history.visibilityTaskBatchSize":       "1",
		"history.timerProcessorMaxPollRPS":      "20",
	}
	if r.hasRateLimit {
		settings["frontend.namespaceRPS"] = fmt.Sprint(requestsPerSecond)
	}
	s := &r.temporal
	s.port = must(loopback.Port())
	s.command = must(devserver.Command(bg, s.port, settings))
	if r.restartsTemporal() { // only the process is killed, so the file needs no sync
		s.command.Args = append(s.command.Args, "--db-filename", filepath.Join(t.TempDir(), "temporal.db"),
			"--sqlite-pragma", "journal_mode=WAL", "--sqlite-pragma", "synchronous=OFF")
	}
	s.start()
	t.Cleanup(s.kill)
}

func (s *temporalServer) addr() string { return loopback.Address(s.port) }
func (s *temporalServer) kill()        { s.process.Kill() }
func (s *temporalServer) stop()        { s.process.Stop(10 * time.Second) }

// start tries up to three times, because the start of the server's own workers can hang on a busy machine. The server then
// serves requests, but exits after a minute.
func (s *temporalServer) start() {
	var err error
	for range 3 {
		if s.process, err = s.launch(); err == nil {
			return
		}
	}
	panic(err)
}

// launch returns when the server has printed its address, which it does only when all of it has started.
func (s *temporalServer) launch() (*procs.Process, error) {
	ctx, cancel := context.WithTimeout(bg, time.Minute)
	defer cancel()
	s.starts++
	log := filepath.Join(os.Getenv(dirEnv), fmt.Sprint("temporal-", s.starts, ".txt"))
	return procs.StartServer(ctx, s.command, log, func(context.Context) error {
		if !strings.Contains(string(must(os.ReadFile(log))), fmt.Sprintf(":%d\n", s.port)) {
			return errors.New("the server has not printed its address")
		}
		return nil
	})
}

// restart calls stop, and starts the server again so that the workers are without it for about the given time.
func (s *temporalServer) restart(stop func(), length time.Duration) {
	const startAndReconnect = 10 * time.Second
	end := time.Now().Add(length)
	s.isRestarting.Store(true)
	defer s.isRestarting.Store(false)
	stop()
	sleep(time.Until(end) - startAndReconnect)
	s.start()
	sleep(time.Until(end))
}

// retryUntilServed is a grpc.UnaryClientInterceptor for the test's own clients. It retries a request through a restart or the
// rate limit, also beyond the SDK's deadline, so that only the workers suffer from those faults.
func (s *temporalServer) retryUntilServed(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption,
) error {
	mayRetry := func(err error) bool {
		if err == nil || errors.Is(ctx.Err(), context.Canceled) {
			return false
		}
		return isThrottled(err) || s.isRestarting.Load() || serviceerror.ToStatus(err).Code() == codes.Unavailable
	}
	err := invoke(ctx, method, request, reply, conn, o...)
	for end := time.Now().Add(longFault + maxRecovery); mayRetry(err) && time.Now().Before(end); {
		sleep(time.Second)
		retry, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		err = invoke(retry, method, request, reply, conn, o...)
		cancel()
	}
	return err
}
