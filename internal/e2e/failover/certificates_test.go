//go:build integration && failover

package failover

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestCertificate_and_authority_are_replaced_while_workers_run(t *testing.T) {
	server := redistest.Start(t, redistest.WithMutualTLS())
	control := server.ControlClient(t)
	must(t, control.Ping(t.Context()).Err()) // this connection outlasts the change
	proxy := faultproxy.Start(t, server.Addr())
	files := server.Certificates()
	o := redisstate.Options{
		URL: "rediss://" + proxy.Addr(),
		TLS: redisstate.TLSOptions{CAFile: files.CAFile, CertFile: files.ClientCertFile, KeyFile: files.ClientKeyFile},
	}
	l := startLoad(t, o, o)

	must(t, files.Renew())
	must(t, control.ConfigSet(t.Context(), "tls-cert-file", files.ClientCertFile).Err()) // Redis reads its files again
	proxy.Reset()
	l.finish()
}
