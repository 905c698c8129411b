package web

import (
	"bytes"
	"embed"
	"fmt"
	"html/template"
	"net/http"
	"time"
)

//go:embed page
var files embed.FS

// index is the only file of the page that depends on the options.
var index = template.Must(template.ParseFS(files, "page/index.html"))

// indexPage returns index.html for a handler.
func indexPage(o *Options) ([]byte, error) {
	var page bytes.Buffer
	if err := index.Execute(&page, o); err != nil {
		return nil, fmt.Errorf("web: the page: %w", err)
	}
	return page.Bytes(), nil
}

// policy is the Content-Security-Policy of the page. It only allows requests to its own server.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// page serves the page and its files.
func (h *handler) page(w http.ResponseWriter, r *http.Request) {
	if !h.authorize(w, r, "") {
		return
	}
	w.Header().Set("Content-Security-Policy", policy)
	w.Header().Set("Referrer-Policy", "no-referrer") // the URL of the page contains a workflow id
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-cache")
	if name := r.PathValue("file"); name != "" {
		http.ServeFileFS(w, r, files, "page/"+name) //nolint:gosec // it has only embedded files
		return
	}
	http.ServeContent(w, r, "index.html", time.Time{}, bytes.NewReader(h.index))
}
