//go:build integration

package main

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// A command on the wrong channel still gets each event from the log, but late. So this test looks at the channels.
func TestWatch_and_serve_subscribe_to_sharded_channels_with_their_prefix(t *testing.T) {
	t.Parallel()
	cluster := redistest.SharedCluster(t)
	var nodes []*redis.Client
	for _, node := range cluster.Nodes() {
		nodes = append(nodes, node.Client(t))
	}
	env := map[string]string{"REDIS_URL": cluster.URL(), "REDIS_NAMESPACE": rand.Text()}
	for command, start := range map[string]func(t *testing.T, flags string){
		"watch": func(t *testing.T, flags string) { startCLI(t, env, "watch a "+flags) },
		"serve": func(t *testing.T, flags string) { openStream(t, startServe(t, env, strings.Fields(flags)...)) },
	} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			prefix := rand.Text()
			start(t, "--sharded --channel-prefix "+prefix)
			hasChannel := func(node *redis.Client) bool { return len(node.PubSubShardChannels(t.Context(), prefix+"*").Val()) > 0 }
			testinfra.Eventually(t, "a sharded channel with the prefix", func() bool { return slices.ContainsFunc(nodes, hasChannel) })
		})
	}
}

func TestServe_uses_its_certificate(t *testing.T) {
	t.Parallel()
	cert, key := selfSigned(t)
	url := startServe(t, newEventPublisher(t).env(), "--allow-all",
		"--tls-cert", clitest.ConfigFile(t, string(cert)), "--tls-key", clitest.ConfigFile(t, string(key)))
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(cert)
	browser := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trusted}, DisableKeepAlives: true}}
	response, err := browser.Get(url)
	testinfra.Must(t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK || response.TLS == nil {
		t.Errorf("got %s from %s; want the page over TLS", response.Status, url)
	}
}
