package main

import (
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/environ"
)

// checkAccess rejects a server without a token, unless it is only for this machine, or has --allow-all. A certificate or
// an empty token shows that the server is meant for others too.
func (v *serveCommand) checkAccess(env cli.Lookup) error {
	token, err := cli.Token(env)
	hasCert := v.certFile != ""
	hasKey := v.keyFile != ""
	switch {
	case hasCert != hasKey:
		return errors.New("--tls-cert and --tls-key need each other")
	case token != "", v.allowsAll:
		return nil
	case err != nil:
		return err
	case !isLoopback(v.listen):
		return fmt.Errorf("--listen %s is open to other machines; listen on 127.0.0.1, %s", v.listen, cli.TokenRemedy)
	case hasCert:
		return errors.New("TLS only encrypts, so everybody who reaches the server could read all workflows; " + cli.TokenRemedy)
	}
	return nil
}

// tlsConfig returns the server's settings for TLS, or nil without --tls-cert.
func (v *serveCommand) tlsConfig() (*tls.Config, error) {
	if v.certFile == "" {
		return nil, nil
	}
	pair, err := environ.ReadKeyPair(v.certFile, v.keyFile)
	if err != nil {
		return nil, fmt.Errorf("--tls-cert and --tls-key: %w", err)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}, nil
}

// guarded adds access control to handler. If a token is set, requests must have it. Otherwise they must have an allowed
// Host header, which is any with --allow-all and no --host.
func (v *serveCommand) guarded(handler http.Handler, env cli.Lookup) http.Handler {
	token, _ := env(cli.TokenVariable)
	switch {
	case token != "":
		return requireToken(handler, token)
	case !v.allowsAll || v.hosts != "":
		return requireHost(handler, strings.Split(v.hosts, ","))
	}
	return handler
}

// isLoopback reports whether only programs on this machine can reach an address.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

// requireHost rejects requests whose host name is neither a loopback name nor one of the given names. A page on the
// internet could otherwise point its own name at 127.0.0.1 and read the workflows. /healthz and /readyz accept any host
// name.
func requireHost(next http.Handler, names []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := hostName(r.Host)
		local := host == "localhost" || strings.HasSuffix(host, ".localhost") || net.ParseIP(host).IsLoopback()
		given := slices.ContainsFunc(names, func(name string) bool { return host != "" && hostName(name) == host })
		if !local && !given && !isProbe(r) {
			const refusal = "without a token, this server responds only to localhost; to allow this name, start it with --host %.100q, or set %s"
			http.Error(w, fmt.Sprintf(refusal, host, cli.TokenVariable), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// hostName returns the name in "name" or "name:port", in lower case. The port does not matter: a proxy may change it.
func hostName(host string) string {
	return strings.ToLower((&url.URL{Host: strings.TrimSpace(host)}).Hostname())
}

// isProbe reports whether a request only asks whether the server works.
func isProbe(r *http.Request) bool { return r.URL.Path == "/healthz" || r.URL.Path == "/readyz" }

// requireToken requires the token, as a bearer token or as the password of basic authentication,
// which browsers also send with event streams. /healthz and /readyz need none.
func requireToken(next http.Handler, token string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, given, ok := r.BasicAuth()
		if !ok {
			given = bearerToken(r.Header.Get("Authorization"))
		}
		matches := subtle.ConstantTimeCompare([]byte(given), []byte(token)) == 1
		if !matches && !isProbe(r) {
			w.Header().Set("WWW-Authenticate", `Basic realm="temporal-redis", charset="UTF-8"`)
			http.Error(w, "the password is the token that the server was started with; the user name does not matter", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// bearerToken returns an Authorization header without the scheme Bearer, which is not case-sensitive.
func bearerToken(header string) string {
	if scheme, token, _ := strings.Cut(header, " "); strings.EqualFold(scheme, "Bearer") {
		return strings.TrimLeft(token, " ")
	}
	return header
}
