package worker

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// readyTimeout limits the check of Redis by /readyz.
const readyTimeout = 2 * time.Second

// Handler serves /healthz (the process runs), /readyz (a worker runs and Redis is available) and
// /metrics. /readyz answers 503 from the moment that the health monitors find an outage until its
// end. Its replies contain no address and no error text; those are in the log. Mount the handler
// where only operators can reach it.
func (p *Plugin) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", p.serveReadyz)
	mux.Handle("GET /metrics", promhttp.HandlerFor(p.options.Gatherer, promhttp.HandlerOpts{}))
	return mux
}

func (p *Plugin) serveReadyz(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	rt, running := p.rt, p.starts > 0
	p.mu.Unlock()

	if !running || rt == nil {
		http.Error(w, "no worker runs", http.StatusServiceUnavailable)
		return
	}
	if !p.redisIsReady(r.Context(), rt) {
		http.Error(w, "redis is not available", http.StatusServiceUnavailable)
		return
	}
	_, _ = fmt.Fprintln(w, "ready")
}

// redisIsReady relies on the health monitors. It asks Redis itself only while a server that was away
// at the start has not passed its inspection.
func (p *Plugin) redisIsReady(ctx context.Context, rt *runtime) bool {
	if !rt.conns.Available() {
		return false // the health monitors have logged why
	}
	if rt.conns.allInspected() {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := rt.conns.check(ctx); err != nil {
		p.options.Logger.WarnContext(ctx, "not ready", "op", "readyz", "error", err)
		return false
	}
	return true
}
