// Package httpgzip keeps handlers from compressing a response that a middleware compresses too.
package httpgzip

import (
	"net/http"
	"strings"
)

// HasMiddleware reports whether a middleware around the handler takes care of compression. The gzip middlewares of Echo
// and Gin announce that in the response's header before they call the handler.
func HasMiddleware(w http.ResponseWriter) bool {
	vary := strings.ToLower(strings.Join(w.Header().Values("Vary"), ","))
	return strings.Contains(vary, "accept-encoding") || w.Header().Get("Content-Encoding") != ""
}
