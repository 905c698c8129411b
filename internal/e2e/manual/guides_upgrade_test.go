package manual

import (
	"strings"

	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
)

// The changelog's option for workers that run beside those of the last release.
var _ = worker.Options{
	PreferredVersionProvider: func(in worker.PreferredVersionProviderInput) *worker.VersionPreference {
		if strings.HasPrefix(in.ChangeID, "temporal-redis-hold-end-") {
			return &worker.VersionPreference{Version: workflow.DefaultVersion}
		}
		return nil
	},
}
