package main

import (
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// tokenVariable is the variable with the token that protects the page.
const tokenVariable = "TEMPORAL_REDIS_TOKEN"

// isLoopback reports whether only programs on this machine can reach an address.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

// requireHost refuses requests for other host names than those of this machine and the given ones. A
// page on the internet could otherwise point its own name at 127.0.0.1 and read the workflows. /healthz
// and /readyz answer to all.
func requireHost(next http.Handler, names []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := strings.ToLower((&url.URL{Host: r.Host}).Hostname())
		local := host == "localhost" || strings.HasSuffix(host, ".localhost") || net.ParseIP(host).IsLoopback()
		given := slices.ContainsFunc(names, func(name string) bool { return host != "" && strings.EqualFold(strings.TrimSpace(name), host) })
		if !local && !given && !isProbe(r) {
			const refusal = "without a token, this server answers only to localhost; to allow this name, start it with --host %.100q, or set %s"
			http.Error(w, fmt.Sprintf(refusal, host, tokenVariable), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isProbe reports whether a request only asks whether the server works.
func isProbe(r *http.Request) bool { return r.URL.Path == "/healthz" || r.URL.Path == "/readyz" }

// requireToken requires the token, as a bearer token or as the password of basic authentication,
// which browsers also send with event streams. /healthz and /readyz need none.
func requireToken(next http.Handler, token string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, given, ok := r.BasicAuth()
		if !ok {
			given = strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		}
		if !isProbe(r) && subtle.ConstantTimeCompare([]byte(given), []byte(token)) != 1 {
			w.Header().Set("WWW-Authenticate", `Basic realm="temporal-redis", charset="UTF-8"`)
			http.Error(w, "the password is the token that the server was started with; the user name does not matter", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
