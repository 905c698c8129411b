package notifier

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
)

// mark identifies a deployment among those that share a Redis server. Pub/sub ignores database numbers, and the channel of
// a workflow id has no namespace. So a neighbor's messages arrive on our channels, and their ids can continue our log.
//
// The source of each entry starts with the mark, as in "K7RWM2QA.0.", and subscribers ignore messages with another mark.
// Releases up to 1.0.1 write no mark, and only compare sources with each other.
type mark struct {
	namespace string // a hash of the namespace of the keys
	client    redis.UniversalClient
	database  atomic.Pointer[string] // "" if it is unknown; from the client's options until the server has told

	isFinal  atomic.Bool // the database stays as it is
	asking   sync.Mutex  // guards the fields below, and is held during the request, so that all callers get its result
	failures int
	askAt    time.Time
}

const (
	// askTimeout bounds the delay of events if the server does not respond to the question for its database.
	askTimeout = time.Second
	// After a failure, the time until the next question doubles from minAskInterval, maxAskDoublings times: up to 51 s.
	minAskInterval  = 100 * time.Millisecond
	maxAskDoublings = 9
)

func markOf(client redis.UniversalClient, namespace string) *mark {
	sum := sha256.Sum256([]byte(namespace))
	m := &mark{namespace: base32.StdEncoding.EncodeToString(sum[:5]), client: client}
	m.database.Store(new(redisdial.DatabaseOf(client)))
	return m
}

// learnDatabase asks the server for the database, unless that is known. Call it before using the mark.
func (m *mark) learnDatabase(ctx context.Context) {
	if m.isFinal.Load() {
		return
	}
	m.asking.Lock()
	defer m.asking.Unlock()
	if m.isFinal.Load() || time.Now().Before(m.askAt) {
		return
	}
	bounded, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	database, isFinal := redisdial.AskDatabase(bounded, m.client)
	m.database.Store(&database)
	m.isFinal.Store(isFinal)
	if !isFinal && ctx.Err() == nil {
		m.askAt = time.Now().Add(minAskInterval << min(m.failures, maxAskDoublings))
		m.failures++
	}
}

// addTo returns a source with the mark.
func (m *mark) addTo(source string) string {
	return m.namespace + "." + *m.database.Load() + "." + source
}

// isForeign reports whether a pub/sub message is certainly from another namespace or database. A message without a mark
// counts as ours. It does not decode the message, because it runs on the goroutine that receives for all subscriptions.
func (m *mark) isForeign(payload string) bool {
	const field = `"source":"`
	_, after, ok := strings.CutLast(payload, field) // the event's data comes first, and may have such a field too
	if !ok {
		return false
	}
	source, _, _ := strings.Cut(after, `"`)
	namespace, rest, _ := strings.Cut(source, ".")
	database, _, hasMark := strings.Cut(rest, ".")
	if !hasMark {
		return false
	}
	ours := *m.database.Load()
	knowsBothDatabases := database != "" && ours != ""
	return namespace != m.namespace || knowsBothDatabases && database != ours
}
