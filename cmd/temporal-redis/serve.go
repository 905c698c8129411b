package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/internal/environ"
	"github.com/compozy/temporal-redis/notifier/web"
	"github.com/compozy/temporal-redis/worker"
)

// serveCommand holds the flags of serve.
type serveCommand struct {
	connection
	listen, cert, key string
	hosts, temporalUI string
	perClient         int
}

func serve(s streams, env lookup) *cobra.Command {
	var v serveCommand
	cmd := &cobra.Command{
		Use: "serve", Short: "Show workflows in a browser",
		Long: "Serve a page with the workflows, the data behind it, and /healthz, /readyz and /metrics.\n" +
			"If " + tokenVariable + " is set, a browser asks for it as the password,\nand scripts send it as a bearer token.",
		Args: func(cmd *cobra.Command, args []string) error {
			token, _ := env(tokenVariable)
			if (v.cert == "") != (v.key == "") {
				return errors.New("--tls-cert and --tls-key need each other")
			}
			if v.cert == "" && token == "" && !isLoopback(v.listen) {
				return fmt.Errorf("--listen %s is open to other machines; set %s, give --tls-cert and --tls-key, or listen on 127.0.0.1",
					v.listen, tokenVariable)
			}
			return cobra.ExactArgs(0)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return v.run(cmd.Context(), s, env) },
	}
	f := cmd.Flags()
	v.flags(f)
	v.eventFlags(f)
	f.StringVar(&v.listen, "listen", "127.0.0.1:8088", "host:port to listen on; for other machines it needs a token or TLS")
	f.StringVar(&v.hosts, "host", "", "names, separated by commas, under which browsers may open the page without a token, besides localhost")
	f.StringVar(&v.temporalUI, "temporal-ui", "", "URL of Temporal's own UI, such as http://localhost:8233, for links from the page")
	f.StringVar(&v.cert, "tls-cert", "", "file with the certificate, as PEM")
	f.StringVar(&v.key, "tls-key", "", "file with its key, as PEM")
	f.IntVar(&v.perClient, "streams-per-client", 0, "event streams per client address; the visitors behind a proxy share one (default 100)")
	return cmd
}

func (v *serveCommand) run(ctx context.Context, s streams, env lookup) error {
	var secure *tls.Config // nil without TLS
	if v.cert != "" {
		pair, err := environ.ReadKeyPair(v.cert, v.key)
		if err != nil {
			return fmt.Errorf("--tls-cert and --tls-key: %w", err)
		}
		secure = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	warnings := slog.New(slog.NewTextHandler(s.err, &slog.HandlerOptions{Level: slog.LevelWarn}))
	plugin, err := v.open(env, warnings, func(o *worker.Options) { o.Registerer = registry })
	if err != nil {
		return err
	}
	defer func() { _ = plugin.Close(context.WithoutCancel(ctx)) }()
	handler, err := v.handler(ctx, plugin)
	if err != nil {
		return err
	}
	if token, _ := env(tokenVariable); token != "" {
		handler = requireToken(handler, token)
	} else if v.cert == "" {
		handler = requireHost(handler, strings.Split(v.hosts, ","))
	}
	return v.listenAndServe(ctx, handler, secure, s)
}

// handler serves the page with its data, /healthz, /readyz and /metrics.
func (v *serveCommand) handler(ctx context.Context, plugin *worker.Plugin) (http.Handler, error) {
	hub, err := plugin.Subscriber(ctx)
	if err != nil {
		return nil, err
	}
	options := web.Options{MaxStreamsPerClient: v.perClient, Namespace: v.temporal, TemporalUI: v.temporalUI, Preload: true}
	if v.address != "" {
		server, err := dialTemporal(ctx, v.address, v.temporal)
		if err != nil {
			return nil, err
		}
		options.StatusSource = worker.NewStatusSource(server, nil)
	}
	pages, err := web.NewHandler(hub, options)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("/", pages)
	mux.Handle("GET /healthz", plugin.Handler())
	mux.Handle("GET /metrics", plugin.Handler())
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), readyTimeout)
		defer cancel()
		if plugin.Check(ctx) != nil {
			http.Error(w, "redis is not available", http.StatusServiceUnavailable)
			return
		}
		_, _ = fmt.Fprintln(w, "ready")
	})
	return mux, nil
}

// readyTimeout bounds how long /readyz waits for Redis.
const readyTimeout = 2 * time.Second

// listenAndServe serves until ctx ends.
func (v *serveCommand) listenAndServe(ctx context.Context, handler http.Handler, secure *tls.Config, s streams) error {
	var listening net.ListenConfig
	listener, err := listening.Listen(ctx, "tcp", v.listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	server := &http.Server{
		Handler: handler, TLSConfig: secure, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute,
		BaseContext: func(net.Listener) context.Context { return ctx }, // ends event streams
		ErrorLog:    slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug),
	}
	scheme, serve := "http", server.Serve
	if secure != nil {
		scheme, serve = "https", func(l net.Listener) error { return server.ServeTLS(l, "", "") }
	}
	_, _ = fmt.Fprintf(s.out, "workflows are shown at %s://%s\n", scheme, listener.Addr())
	stopped := make(chan error, 1)
	stop := context.AfterFunc(ctx, func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), v.timeout)
		defer cancel()
		stopped <- server.Shutdown(closing)
	})
	err = serve(listener)
	if stop() { // the server failed
		return fmt.Errorf("serve: %w", err)
	}
	return <-stopped
}
