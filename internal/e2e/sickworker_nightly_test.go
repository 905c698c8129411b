//go:build integration && nightly

package e2e

import (
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// These rows last a minute each.
func init() {
	for _, row := range []sickness{
		{name: "Redis refuses", harm: func(toRedis, _ *faultproxy.Proxy) { refuse(toRedis) }},
		{name: "Redis is silent", harm: func(toRedis, _ *faultproxy.Proxy) { toRedis.BlackHole(faultproxy.Both) }},
		{name: "Redis is 2 s away", harm: func(toRedis, _ *faultproxy.Proxy) { toRedis.Delay(time.Second) }}, // each way
		{name: "Temporal refuses", harm: func(_, toTemporal *faultproxy.Proxy) { refuse(toTemporal) }},
		{name: "Temporal is silent", harm: func(_, toTemporal *faultproxy.Proxy) { toTemporal.BlackHole(faultproxy.Both) }},
	} {
		row.workflows, row.work = 60, time.Second
		row.compared = []string{contendedLock, queueLimit, ownLocks}
		sicknesses = append(sicknesses, row)
	}
}
