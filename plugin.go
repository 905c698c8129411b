package temporalredis

import (
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Plugin is a plugin for a Temporal client and its workers. Its Store method returns the config
// store, Subscriber the status events, and Handler the health checks and metrics. [worker.Plugin]
// lists all methods.
type Plugin = worker.Plugin

// Options are the settings of the plugin. The zero value works if REDIS_URL is set.
// [worker.Options] describes each field.
type Options = worker.Options

// Limit is a value of Options.QueueLimits. Its Concurrency is how many activities of the task
// queue may run concurrently over all workers, and its TokensPerMinute is the budget that [Spend]
// charges.
type Limit = worker.Limit

// RedisOptions is the type of Options.Redis: where Redis is, and how configs are stored.
// [redisstate.Options] describes each field.
type RedisOptions = redisstate.Options

// ExternalPayloads is the type of Options.ExternalPayloads. Arguments and results of at least its
// MinBytes are kept in Redis instead of workflow history. Read [worker.ExternalPayloads] before
// you enable it.
type ExternalPayloads = worker.ExternalPayloads

// NewPlugin returns a plugin for client.Options.Plugins. It validates the options, and does not
// connect to Redis yet. Call the plugin's Close after its workers have stopped.
func NewPlugin(options Options) (*Plugin, error) {
	return worker.NewPlugin(options)
}
