package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"embed"
	"encoding/json"
	"log/slog"
	"net/http"
	"os"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/notifier/web"
)

//go:embed index.html
var page embed.FS

var prompt = temporalredis.Entry{ID: "prompt/summary", Value: "Summarize this paragraph in one sentence."}

func runAPI(ctx context.Context, c client.Client, plugin *temporalredis.Plugin) error {
	keys, err := parseKeys(os.Getenv("TENANT_KEYS"))
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServerFS(page))
	mux.HandleFunc("POST /summaries", api{c, plugin}.start)
	mux.HandleFunc("GET /summaries", api{c, plugin}.result)
	handler := http.NewCrossOriginProtection().Handler(requireLogin(keys, mux))
	server := newServer(cmp.Or(os.Getenv("API_ADDRESS"), "127.0.0.1:8080"), handler)

	hub, err := plugin.Subscriber(ctx)
	if err != nil {
		return err
	}
	live, err := web.NewHandler(hub, web.Options{
		Authorize: mayWatch,
		Client:    tenantOf, // the default is the IP address, which all users share behind a proxy
	})
	if err != nil {
		return err
	}
	mux.Handle("GET /live/", http.StripPrefix("/live", live))
	server.RegisterOnShutdown(func() { _ = hub.Close() }) // otherwise open streams block Shutdown
	return serve(ctx, server)
}

type api struct {
	temporal client.Client
	plugin   *temporalredis.Plugin
}

// start starts a workflow for the document in the request, and responds with the workflow's id.
func (a api) start(w http.ResponseWriter, r *http.Request) {
	var doc document
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 256<<10)).Decode(&doc)
	if err != nil || doc.Name == "" || len(doc.Name) > 100 || len(doc.Paragraphs) == 0 || len(doc.Paragraphs) > 100 {
		http.Error(w, `send up to 256 KB of JSON, with a "name" of 1 to 100 bytes and 1 to 100 "paragraphs"`, http.StatusBadRequest)
		return
	}
	id := tenantOf(r) + "/" + rand.Text() // mayWatch relies on this prefix
	if err := a.startWorkflow(r.Context(), id, tenantOf(r), doc); err != nil {
		slog.Error("cannot start a workflow", "error", err)
		http.Error(w, "try again later", http.StatusServiceUnavailable)
		return
	}
	sendJSON(w, id)
}

func (a api) startWorkflow(ctx context.Context, id, tenant string, doc document) error {
	store, err := a.plugin.Store(ctx)
	if err != nil {
		return err
	}
	refs, err := store.Set(ctx, prompt) // before each start, because an unused config expires
	if err != nil {
		return err
	}
	options := client.StartWorkflowOptions{ID: id, TaskQueue: mainQueue, Priority: temporal.Priority{FairnessKey: tenant}}
	_, err = a.temporal.ExecuteWorkflow(ctx, options, summarizeDocument, tenant, doc, refs[0])
	return err
}

// result responds with the summary. It waits only briefly for a running workflow, so that it cannot block a shutdown.
func (a api) result(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), stopTimeout/4)
	defer cancel()
	id := r.URL.Query().Get("id")
	var summary []string
	if mayWatch(r, id) != nil || a.temporal.GetWorkflow(ctx, id, "").Get(ctx, &summary) != nil {
		http.Error(w, "no summary is available for this id", http.StatusNotFound)
		return
	}
	sendJSON(w, summary)
}

func sendJSON(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(value) // the client may have disconnected
}
