//go:build integration && nightly

package e2e

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// A client has one connection, on which each poll holds a stream. Once polls hold all of them, nothing works.
func TestBusyWorkersOfOneClientWorkBehindAProxy(t *testing.T) {
	t.Parallel()
	const workers, pollsOfTheSDK = 10, 4
	for name, test := range map[string]struct {
		hasPlugin bool
		limit     int
	}{
		"without the plugin": {},
		"with the plugin":    {hasPlugin: true},
		"with queue limits":  {hasPlugin: true, limit: 100},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t)
			var queues []string
			limits := make(map[string]worker.Limit)
			for i := range workers {
				queues = append(queues, newID())
				if test.limit > 0 {
					limits[queues[i]] = worker.Limit{Concurrency: test.limit}
				}
			}
			proxy := startStreamProxy(t)
			o := client.Options{HostPort: proxy.addr}
			if test.hasPlugin {
				o.Plugins = append(o.Plugins, newPlugin(t, redistest.Shared(t).URL(), func(o *worker.Options) { o.QueueLimits = limits }))
			}
			shared := dialSetup(t, o).client

			var runs []client.WorkflowRun
			var stops sync.WaitGroup
			defer stops.Wait()
			for _, queue := range queues {
				s := &setup{client: shared, queue: queue}
				w := s.serve(t, sdkworker.Options{DisableEagerActivities: true}, succeed)
				defer stops.Go(w.Stop)
				runs = append(runs, s.start(ctx, t, callActivities, calls{N: 40, Options: attempts(unlimited)}))
			}
			for _, run := range runs {
				must(t, run.Get(ctx, nil))
			}
			if most := proxy.mostPolls(); most > workers*pollsOfTheSDK {
				t.Errorf("%d workers had %d open polls; want at most the SDK's %d each", workers, most, pollsOfTheSDK)
			}
		})
	}
}

// streamProxy is a gRPC proxy that allows 128 streams on a connection, as nginx does.
type streamProxy struct {
	addr    string
	forward *httputil.ReverseProxy

	mu          sync.Mutex
	polls, most int // for workflow and activity tasks
}

func startStreamProxy(t *testing.T) *streamProxy {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(t, err)
	var onlyHTTP2 http.Protocols
	onlyHTTP2.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &onlyHTTP2}
	p := &streamProxy{addr: listener.Addr().String(), forward: httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: temporalAddr})}
	p.forward.Transport = transport
	p.forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }

	server := &http.Server{Handler: p, Protocols: &onlyHTTP2, HTTP2: &http.HTTP2Config{MaxConcurrentStreams: 128}, ReadHeaderTimeout: testTimeout}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() {
		_ = server.Shutdown(context.Background())
		transport.CloseIdleConnections()
	})
	return p
}

func (p *streamProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.HasSuffix(r.URL.Path, "/PollWorkflowTaskQueue") || strings.HasSuffix(r.URL.Path, "/PollActivityTaskQueue") {
		p.addPolls(1)
		defer p.addPolls(-1)
	}
	p.forward.ServeHTTP(w, r)
}

func (p *streamProxy) addPolls(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.polls += n
	p.most = max(p.most, p.polls)
}

func (p *streamProxy) mostPolls() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.most
}
