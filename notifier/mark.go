package notifier

import (
	"crypto/sha256"
	"encoding/base32"
	"strings"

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
	database  string // "" if the client does not show it
}

func markOf(client redis.UniversalClient, namespace string) mark {
	sum := sha256.Sum256([]byte(namespace))
	return mark{namespace: base32.StdEncoding.EncodeToString(sum[:5]), database: redisdial.DatabaseOf(client)}
}

// addTo returns a source with the mark.
func (m mark) addTo(source string) string { return m.namespace + "." + m.database + "." + source }

// isForeign reports whether a pub/sub message is certainly from another namespace or database. A message without a mark
// counts as ours. It does not decode the message, because it runs on the goroutine that receives for all subscriptions.
func (m mark) isForeign(payload string) bool {
	const field = `"source":"`
	at := strings.LastIndex(payload, field) // the event's data comes first, and may have such a field too
	if at < 0 {
		return false
	}
	source, _, _ := strings.Cut(payload[at+len(field):], `"`)
	namespace, rest, _ := strings.Cut(source, ".")
	database, _, hasMark := strings.Cut(rest, ".")
	if !hasMark {
		return false
	}
	knowsBothDatabases := database != "" && m.database != ""
	return namespace != m.namespace || knowsBothDatabases && database != m.database
}
