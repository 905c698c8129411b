package web

import (
	"bytes"
	"embed"
	"fmt"
	"html/template"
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
