package cli

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"
	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/internal/environ"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/worker"
)

// PrefixCheckTimeout bounds the reads of WarnOfWrongPrefix, which only gives advice. Tests raise it.
var PrefixCheckTimeout = time.Second

// WarnOfWrongPrefix warns if the user seems to have passed a Temporal namespace to --namespace. That is the flag's
// meaning in the temporal CLI, but here it is the prefix of the Redis keys. A command calls this after an empty result,
// or at its start if it has no result to go by.
func WarnOfWrongPrefix(ctx context.Context, s Streams, env Lookup, c *Connection) {
	if c.Namespace == "" || strings.HasPrefix(c.Namespace, keys.DefaultNamespace+":") {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, PrefixCheckTimeout)
	defer cancel()
	_ = c.WithPlugin(ctx, Streams{Out: io.Discard, Err: io.Discard}, env, func(ctx context.Context, plugin *worker.Plugin) error {
		server, _, err := plugin.Redis(ctx)
		if err != nil || hasWorkers(ctx, server, c.Namespace) {
			return err
		}
		if c.Namespace == client.DefaultNamespace || hasWorkers(ctx, server, keys.NamespaceFor(c.Namespace)) {
			Warn(s, "--namespace is the prefix of the Redis keys, and no worker was found with the prefix %s. "+
				"For the Temporal namespace, use --temporal-namespace %[1]s instead.", Quoted(c.Namespace))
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

// temporalNamespaceFlag is the name of the flag of Connection.TemporalNamespace.
const temporalNamespaceFlag = "temporal-namespace"

// SetDefaultNamespace makes TEMPORAL_NAMESPACE the default of --temporal-namespace, in a command and all its subcommands.
func SetDefaultNamespace(command *cobra.Command, env Lookup) {
	variable, _ := env(environ.TemporalNamespace)
	if flag := command.Flags().Lookup(temporalNamespaceFlag); flag != nil && variable != "" {
		flag.DefValue = variable
		_ = flag.Value.Set(variable) // a string flag accepts any value
	}
	for _, subcommand := range command.Commands() {
		SetDefaultNamespace(subcommand, env)
	}
}

// NamespaceFlags returns the flags with which a printed command selects the same keys as this one, in the same environment.
func (c *Connection) NamespaceFlags() []string {
	switch {
	case c.Namespace != "":
		return []string{"--namespace", c.Namespace}
	case c.TemporalNamespace != client.DefaultNamespace || c.flagSet.Changed(temporalNamespaceFlag):
		return []string{"--" + temporalNamespaceFlag, c.TemporalNamespace}
	}
	return nil
}
