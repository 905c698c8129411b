package redisstate

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/compozy/temporal-redis/internal/connection/redisurl"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

// A process loads the system's certificates once, so each case needs a new one.
func TestSystem_certificates_are_loaded_before_the_first_handshake(t *testing.T) {
	t.Parallel()
	const variable = "TEMPORAL_REDIS_TEST_TLS_CASE"
	cases := map[string]TLSOptions{"files": {Mode: TLSOn}, "config": {Mode: TLSOn, Config: &tls.Config{MinVersion: tls.VersionTLS13}}}
	if options, isChild := cases[os.Getenv(variable)]; isChild {
		wantEarlyLoad(t, options, os.Getenv("SSL_CERT_FILE"))
		return
	}
	for name := range cases {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		dir := t.TempDir()
		cmd.Env = append(os.Environ(), variable+"="+name, "SSL_CERT_DIR="+dir, "SSL_CERT_FILE="+filepath.Join(dir, "system.pem"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}

// wantEarlyLoad lets the file of the system's certificates exist only while the options are applied.
func wantEarlyLoad(t *testing.T, options TLSOptions, file string) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	testinfra.Must(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	_, err := options.config(redisurl.Target{}, slog.New(slog.DiscardHandler))
	testinfra.Must(t, err)
	testinfra.Must(t, os.Remove(file))

	_, err = server.Certificate().Verify(x509.VerifyOptions{})
	testinfra.Must(t, err)
}
