//go:build integration

package main

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"go.temporal.io/sdk/client"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
)

// selfSigned returns a certificate for servers and clients on 127.0.0.1 that is its own authority, and its key.
func selfSigned(t *testing.T) (certPEM, keyPEM []byte) {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil) // it cannot fail with the default source
	template := &x509.Certificate{
		NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
}

// startTLSProxy starts a proxy to a Temporal server that demands the certificate or the API key, and returns its address.
// It quotes a key that it rejects.
func startTLSProxy(t *testing.T, backend string, certPEM, keyPEM []byte, apiKey string) string {
	t.Helper()
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	// CloseIdleConnections would miss a connection on which a canceled request is still ending.
	transport.DialContext = func(_ context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(t.Context(), network, address)
		if err == nil {
			context.AfterFunc(t.Context(), func() { _ = conn.Close() })
		}
		return conn, err
	}
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: backend})
	forward.Transport = transport

	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		given := r.Header.Get("Authorization")
		if len(r.TLS.VerifiedChains) > 0 || given == "Bearer "+apiKey {
			forward.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", fmt.Sprint(uint32(codes.Unauthenticated)))
		w.Header().Set("Grpc-Message", "rejected ("+given+")")
	}))
	proxy.EnableHTTP2 = true
	proxy.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: x509.NewCertPool()}
	proxy.TLS.ClientCAs.AppendCertsFromPEM(certPEM)
	proxy.StartTLS()
	t.Cleanup(proxy.Close)
	return proxy.Listener.Addr().String()
}

// terminatedWorkflow starts and terminates a workflow whose id is not ASCII. Redis has it as running.
func terminatedWorkflow(t *testing.T, address string, p *eventPublisher) (id string) {
	t.Helper()
	c, err := cli.NewTemporalClient(t.Context(), client.Options{HostPort: address})
	if err != nil {
		t.Fatal(err)
	}
	id = "注文-" + rand.Text()
	ctx := metadata.AppendToOutgoingContext(t.Context(), "temporal-resource-id", "ascii") // else the SDK puts the id there
	run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: id, TaskQueue: t.Name()}, "order")
	if err != nil {
		t.Fatal(err)
	}
	if err := c.TerminateWorkflow(ctx, id, "", "by the test"); err != nil {
		t.Fatal(err)
	}
	started := runs
	started.Time = time.Now().Add(-time.Minute)
	p.publish(id, run.GetRunID(), started)
	return id
}

func TestWatch_connects_to_Temporal_with_a_certificate_or_an_API_key(t *testing.T) {
	t.Parallel()
	address, stop, err := devserver.Shared(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	p := newEventPublisher(t)
	id := terminatedWorkflow(t, address, p)
	cert, key := selfSigned(t)
	proxy := startTLSProxy(t, address, cert, key, "C4n4ry")
	profiles := clitest.ConfigFile(t, fmt.Sprintf("[profile.cloud]\napi_key = %q\n", "C4n4ry"))

	const terminated = "terminated: by the test"
	for name, test := range map[string]struct {
		flags string
		env   map[string]string
		want  string
	}{
		"an API key": {"--temporal env", map[string]string{"TEMPORAL_API_KEY": "C4n4ry"}, terminated},
		"a profile":  {"--temporal-profile cloud", nil, terminated},
		"a certificate": {
			"--temporal env", map[string]string{"TEMPORAL_TLS_CLIENT_CERT_DATA": string(cert), "TEMPORAL_TLS_CLIENT_KEY_DATA": string(key)}, terminated,
		},
		"neither":                                {"--temporal env", nil, "rejected ()"},
		"a wrong key":                            {"--temporal env", map[string]string{"TEMPORAL_API_KEY": "wrong-C4n4ry"}, "rejected (Bearer [redacted])"},
		"an address, whatever the variables say": {"--temporal " + address, map[string]string{"TEMPORAL_API_KEY": "C4n4ry"}, terminated},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := p.env()
			env["TEMPORAL_ADDRESS"], env["TEMPORAL_CONFIG_FILE"], env["TEMPORAL_TLS_SERVER_CA_CERT_DATA"] = proxy, profiles, string(cert)
			maps.Copy(env, test.env)
			ctx, interrupt := context.WithCancel(t.Context())
			out := &lines{all: make(chan string, 100)}
			exited := make(chan int, 1)
			go func() {
				exited <- run(ctx, strings.Fields("watch "+id+" "+test.flags), cli.Streams{Out: out, Err: out}, clitest.LookupIn(env))
			}()
			defer func() {
				interrupt()
				<-exited
			}()
			for line := ""; !strings.Contains(line, test.want); {
				line = out.line(t)
				t.Log(line)
				if strings.Contains(line, "C4n4ry") {
					t.Errorf("got %q; want no key", line)
				}
			}
		})
	}
}

func TestDoctor_names_what_Temporal_has_rejected(t *testing.T) {
	t.Parallel()
	address, stop, err := devserver.Shared(t.Context())
	must(t, err)
	t.Cleanup(stop)
	cert, key := selfSigned(t)
	proxy := startTLSProxy(t, address, cert, key, "right")

	mutual := httptest.NewUnstartedServer(http.NotFoundHandler())
	pair, err := tls.X509KeyPair(cert, key)
	must(t, err)
	mutual.EnableHTTP2 = true
	mutual.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}
	mutual.StartTLS()
	t.Cleanup(mutual.Close)

	const authority = "TEMPORAL_TLS_SERVER_CA_CERT_DATA"
	for name, test := range map[string]struct {
		address string
		env     map[string]string
		want    string
	}{
		"a wrong key":           {proxy, map[string]string{authority: string(cert), "TEMPORAL_API_KEY": "wrong"}, "rejects the credentials"},
		"no client certificate": {mutual.Listener.Addr().String(), map[string]string{authority: string(cert)}, "TEMPORAL_TLS_CLIENT_CERT_PATH"},
		"an unknown authority":  {proxy, map[string]string{"TEMPORAL_TLS": "true"}, "TEMPORAL_TLS_SERVER_CA_CERT_PATH"},
		"no TLS":                {proxy, map[string]string{}, "TEMPORAL_TLS=true"},
		"TLS to a plain port":   {address, map[string]string{"TEMPORAL_TLS": "true"}, "TEMPORAL_TLS=false"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}
			env["TEMPORAL_ADDRESS"], env["TEMPORAL_CONFIG_FILE"] = test.address, clitest.ConfigFile(t, "")
			maps.Copy(env, test.env)
			_, found := runDoctor(t, env, "--temporal", "env")
			wantFinding(t, found, "temporal server", statusFail, test.want)
			if text := fmt.Sprint(found); strings.Contains(text, "firewalls") {
				t.Errorf("got %s; want no advice about firewalls", text)
			}
		})
	}
}
