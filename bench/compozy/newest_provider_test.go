//go:build compozy && unix

package compozy

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

// Compozy has no setting for the addresses of these hosts.
const (
	anthropicHost = "api.anthropic.com"
	googleHost    = "generativelanguage.googleapis.com"
	tokenizerHost = "openaipublic.blob.core.windows.net" // memories download their tokenizer
)

// provider is a mock account that responds in the formats of OpenAI, Anthropic, Google and Ollama. It is also the
// engine's HTTP proxy, and serves every host itself, so that no request leaves the machine.
type provider struct {
	*mockprovider.Provider
	plain, secure *httptest.Server
	certificate   string // the file
	wasCalled     atomic.Bool
	responses     sync.RWMutex // lock it to hold them back
	googleKey     sync.Map     // the values of X-Goog-Api-Key that have arrived
}

func startProvider(t *testing.T, requestsPerMinute int) *provider {
	t.Helper()
	p := &provider{Provider: mockprovider.New(mockprovider.Account{
		Rules: mockprovider.OpenAI, Requests: requestsPerMinute, Tokens: 1e9, PerToken: 200 * time.Millisecond,
	})}
	p.plain, p.secure = httptest.NewServer(p), httptest.NewUnstartedServer(p)
	p.secure.TLS = &tls.Config{Certificates: []tls.Certificate{p.certify(t)}}
	p.secure.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError) // handshakes for other hosts fail
	p.secure.StartTLS()
	t.Cleanup(p.plain.Close)
	t.Cleanup(p.secure.Close)
	return p
}

// certify creates the certificate, and its file.
func (p *provider) certify(t *testing.T) tls.Certificate {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{anthropicHost, googleHost, tokenizerHost}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	p.certificate = filepath.Join(t.TempDir(), "provider.pem")
	must(t, os.WriteFile(p.certificate, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
}

// environment makes an engine send all requests for other machines to the mock.
func (p *provider) environment() []string {
	return []string{
		"HTTP_PROXY=" + p.plain.URL, "HTTPS_PROXY=" + p.plain.URL, "NO_PROXY=localhost", "SSL_CERT_FILE=" + p.certificate,
		"TIKTOKEN_CACHE_DIR=" + filepath.Dir(p.certificate),     // other programs must not find the mock's tokenizer
		"GCE_METADATA_HOST=" + p.plain.Listener.Addr().String(), // Google's library would probe for it without the proxy
	}
}

// urls returns the api_url of each of Compozy's providers that speak HTTP.
func (p *provider) urls() map[string]string {
	urls := map[string]string{"anthropic": "", "google": "", "ollama": p.plain.URL}
	for _, name := range []string{"openai", "groq", "deepseek", "xai", "cerebras", "openrouter"} {
		urls[name] = p.plain.URL + "/v1"
	}
	return urls
}

func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodConnect {
		p.tunnel(w)
		return
	}
	if r.Host == tokenizerHost {
		writeTokenizer(w)
		return
	}
	_, _ = io.Copy(io.Discard, r.Body)
	reply := replyTo(r.URL.Path)
	if reply == "" {
		http.NotFound(w, r)
		return
	}
	if r.Host == googleHost || r.Host == googleHost+":443" {
		p.googleKey.Store(r.Header.Get("X-Goog-Api-Key"), true)
	}
	p.wasCalled.Store(true)
	p.responses.RLock()
	defer p.responses.RUnlock()
	call := httptest.NewRequestWithContext(r.Context(), http.MethodPost, "/", strings.NewReader(`{"mock":{"Tokens":1,"Output":1}}`))
	verdict, err := p.RoundTrip(call)
	if err != nil {
		return // the engine has left
	}
	defer func() { _ = verdict.Body.Close() }()
	if verdict.StatusCode != http.StatusOK {
		reply = `{"error":{"message":"Rate limit reached","code":"rate_limit_exceeded"}}`
	}
	maps.Copy(w.Header(), verdict.Header)
	w.WriteHeader(verdict.StatusCode)
	_, _ = io.WriteString(w, reply)
}

// replyTo returns a streamed "hello" in the format of the API with this path, or "" if there is none.
func replyTo(path string) string {
	events := func(data ...string) string { return "data: " + strings.Join(data, "\n\ndata: ") + "\n\n" }
	switch {
	case strings.HasSuffix(path, "/chat/completions"):
		return events(`{"choices":[{"delta":{"content":"hello"},"finish_reason":"stop"}]}`, "[DONE]")
	case strings.HasSuffix(path, "/messages"):
		return events(
			`{"type":"message_start","message":{"id":"1","model":"m","role":"assistant","type":"message","usage":{"input_tokens":1}}}`,
			`{"type":"content_block_start","index":0,"content_block":{"type":"text"}}`,
			`{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"hello"}}`,
			`{"type":"message_stop"}`)
	case strings.HasSuffix(path, ":streamGenerateContent"):
		return `[{"candidates":[{"content":{"role":"model","parts":[{"text":"hello"}]},"finishReason":1}]}]`
	case path == "/api/chat":
		return `{"message":{"role":"assistant","content":"hello"},"done":true}` + "\n"
	}
	return ""
}

// writeTokenizer writes a vocabulary in which each byte is a token.
func writeTokenizer(w io.Writer) {
	for b := range 256 {
		_, _ = fmt.Fprintln(w, base64.StdEncoding.EncodeToString([]byte{byte(b)}), b)
	}
}

// tunnel connects a client of the proxy to the mock's own TLS server, whichever host it asked for.
func (p *provider) tunnel(w http.ResponseWriter) {
	engine, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer func() { _ = engine.Close() }()
	mock, err := net.Dial("tcp", p.secure.Listener.Addr().String())
	if err != nil {
		return
	}
	_, _ = fmt.Fprint(engine, "HTTP/1.1 200 OK\r\n\r\n")
	go func() {
		_, _ = io.Copy(mock, engine)
		_ = mock.Close()
	}()
	_, _ = io.Copy(engine, mock)
}
