package notifier

import (
	"context"
	"log/slog"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/querypace"
)

// hubInternals is what other packages of this module get from a Hub.
type hubInternals struct {
	Log       *slog.Logger
	Sources   *sources
	AllEvents func(ctx context.Context, workflowID string, lastID int64) (events []Event, shownRun string, err error)
}

type hubPart = private.Part[hubInternals]

// sources has the default status source of a hub, and bounds the hub's queries to all its sources. Each kind of query has
// its own queue, so that thousands of quiet subscriptions do not delay a new one.
type sources struct {
	// The plugin sets these before the hub is used.
	Default     func() StatusSource // returns nil if there is no default at present
	IsThrottled func() bool         // reports whether Temporal is at its rate limit

	starts *querypace.Queue // the queries for new subscriptions
	// ends replaces starts if the log's run has ended. It keeps its rate at Temporal's rate limit, because a subscriber would
	// otherwise take the end of an earlier run for its result.
	ends  *querypace.Queue
	polls *querypace.Queue // their later queries
	lists *querypace.Queue // the queries of overviews
}

// The rates of the queues. A StatusEvery below its default raises them in proportion.
const (
	startsPerSecond = 50
	pollsPerSecond  = 20
)

func newSources(statusEvery time.Duration) *sources {
	s := &sources{Default: func() StatusSource { return nil }, IsThrottled: func() bool { return false }}
	isThrottled := func() bool { return s.IsThrottled() }
	factor := int(max(defaultStatusEvery/statusEvery, 1))
	s.starts = querypace.New(factor*startsPerSecond, isThrottled)
	s.ends = querypace.New(factor*startsPerSecond, func() bool { return false })
	s.polls = querypace.New(factor*pollsPerSecond, isThrottled)
	s.lists = querypace.New(factor*pollsPerSecond, isThrottled)
	return s
}

// settingsOf returns the settings of a subscription, with the hub's default source unless an option has chosen one.
func (h *Hub) settingsOf(opts []SubscribeOption) (settings subscribeSettings) {
	for _, opt := range opts {
		opt(&settings)
	}
	if !settings.choosesSource {
		settings.source = h.sources.Default()
	}
	return settings
}
