package doctor

import (
	"cmp"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/environ"
)

// checkEnvironment checks the variables that workers do not need, but other processes with this environment do.
func checkEnvironment(d *doctorCommand, env cli.Lookup) {
	if _, err := cli.Token(env); err != nil {
		d.add(statusWarn, "configs", "token", "temporal-redis serve does not start with this environment: %v", err)
	}

	// A missing namespace is no warning, because a worker takes it from its client.
	namespace, _ := env(environ.TemporalNamespace)
	prefix, _ := env("REDIS_NAMESPACE")
	text := "the keys have the prefix " + d.KeyNamespace(env)
	if cmp.Or(namespace, prefix, d.Namespace) == "" {
		text += "; a process whose plugin is on no Temporal client needs " + environ.TemporalNamespace + ", which is not set, or Options.TemporalNamespace"
	}
	d.add(statusOK, "configs", "namespace", "%s", text)
}
