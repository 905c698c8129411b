package main

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/worker"
)

// prefixCheckTimeout bounds the reads of warnOfWrongPrefix, which only gives advice. Tests raise it.
var prefixCheckTimeout = time.Second

// warnOfWrongPrefix warns if the user seems to have passed a Temporal namespace to --namespace. That is the flag's
// meaning in the temporal CLI, but here it is the prefix of the Redis keys. A command calls this after an empty result,
// or at its start if it has no result to go by.
func warnOfWrongPrefix(ctx context.Context, s streams, env lookup, c *connection) {
	if c.namespace == "" || strings.HasPrefix(c.namespace, keys.DefaultNamespace+":") {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, prefixCheckTimeout)
	defer cancel()
	_ = c.withPlugin(ctx, streams{io.Discard, io.Discard}, env, func(ctx context.Context, plugin *worker.Plugin) error {
		server, _, err := plugin.Redis(ctx)
		if err != nil || hasWorkers(ctx, server, c.namespace) {
			return err
		}
		if c.namespace == client.DefaultNamespace || hasWorkers(ctx, server, keys.NamespaceFor(c.namespace)) {
			warn(s, "--namespace is the prefix of the Redis keys, and no worker was found with the prefix %s. "+
				"For the Temporal namespace, use --temporal-namespace %[1]s instead.", quoted(c.namespace))
		}
		return nil
	})
}

// hasWorkers reports whether workers have lately published events or reported limits under a prefix. It needs no scan.
func hasWorkers(ctx context.Context, server redis.UniversalClient, prefix string) bool {
	space, err := keys.NewSpace(prefix, "")
	if err != nil {
		return false
	}
	// Check one key at a time, because on a Cluster the keys are in different slots.
	for _, key := range []string{space.Active(), space.Ended(), space.LimitReports()} {
		if server.Exists(ctx, key).Val() > 0 {
			return true
		}
	}
	return false
}
