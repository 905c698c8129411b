package keys

import (
	"fmt"
	"strconv"
	"strings"
)

// DefaultNamespace is the default prefix of keys.
const DefaultNamespace = "temporal-redis"

// MaxNamespaceBytes is the greatest length of a namespace in bytes.
const MaxNamespaceBytes = 256

// Space makes the names of one namespace. NewSpace makes one; the zero value is not usable.
// A Space is immutable and safe for concurrent use.
type Space struct {
	prefix  string // "<namespace>:"
	channel string // "" or "<channel prefix>:"
}

// NamespaceFor returns the default namespace of a worker. It contains the Temporal
// namespace, so that two Temporal namespaces never share a key.
func NamespaceFor(temporalNamespace string) string {
	return DefaultNamespace + ":" + Escape(temporalNamespace)
}

// NewSpace makes a Space. namespace is the prefix of keys; "" means DefaultNamespace.
// channelPrefix is the prefix of the workflows' channels; "" means none. Both may contain
// the unreserved characters of RFC 3986, '%' and ':'.
func NewSpace(namespace, channelPrefix string) (Space, error) {
	if namespace == "" {
		namespace = DefaultNamespace
	}
	if err := checkPrefix("namespace", namespace); err != nil {
		return Space{}, err
	}
	s := Space{prefix: namespace + ":"}
	if channelPrefix != "" {
		if err := checkPrefix("channel prefix", channelPrefix); err != nil {
			return Space{}, err
		}
		s.channel = channelPrefix + ":"
	}
	return s, nil
}

func checkPrefix(field, s string) error {
	if len(s) > MaxNamespaceBytes {
		return fmt.Errorf("%s is %d bytes long; use at most %d", field, len(s), MaxNamespaceBytes)
	}
	for _, c := range s {
		if c != ':' && c != '%' && Escape(string(c)) != string(c) {
			return fmt.Errorf("%s has the character %q (it starts with %q); use letters, digits and - . _ ~ : %%", field, c, start(s))
		}
	}
	return nil
}

// Namespace returns the namespace.
func (s Space) Namespace() string { return strings.TrimSuffix(s.prefix, ":") }

// Config is the key of a config's current content.
func (s Space) Config(id string) string { return s.prefix + "config:" + Escape(id) }

// ConfigAt is the key of overwritten content, which older refs still name by its digest.
func (s Space) ConfigAt(id, digest string) string { return s.Config(id) + "@" + digest }

// ConfigID is the inverse of Config. It returns false for all other keys, those of ConfigAt
// included.
func (s Space) ConfigID(key string) (string, bool) { return idIn(key, s.prefix+"config:", "") }

// idIn returns the id between the prefix and the suffix of a name.
func idIn(name, prefix, suffix string) (string, bool) {
	rest, starts := strings.CutPrefix(name, prefix)
	id, ends := strings.CutSuffix(rest, suffix)
	if !starts || !ends || id == "" {
		return "", false
	}
	return Unescape(id)
}

// tagged returns a name whose hash tag is the id.
func (s Space) tagged(family, id string) string { return s.prefix + family + ":{" + Escape(id) + "}" }

// Metadata is the key of metadata.
func (s Space) Metadata(name string) string { return s.prefix + "metadata:" + Escape(name) }

// WorkflowIndex is the key of the sorted set with the ids of a workflow's configs.
func (s Space) WorkflowIndex(workflowID string) string {
	return s.prefix + "index:" + Escape(workflowID)
}

// State is the key of a cached state. kind is a fixed word. It shares its slot with
// StateGuard and StateChanges.
func (s Space) State(kind, id string) string { return s.tagged("state:"+kind, id) }

// StateGuard is the key of the guard, which says whether a cached state is valid.
func (s Space) StateGuard(kind, id string) string { return s.tagged("guard:"+kind, id) }

// StateChanges is the key of the sorted set of pending changes of a cached state.
func (s Space) StateChanges(kind, id string) string { return s.tagged("changes:"+kind, id) }

// Session is the key of the hash with the values of one execution.
func (s Space) Session(executionID string) string { return s.prefix + "session:" + Escape(executionID) }

// Counters is the key of the hash with all counters. No escaped id contains '@', so no
// other namespace can make the same name.
func (s Space) Counters() string { return s.prefix + "@counters" }

// Gauges is the key of the hash with all gauges.
func (s Space) Gauges() string { return s.prefix + "@gauges" }

// WorkflowPreviousIndex is the key of the sorted set that lists overwritten contents of a
// workflow's configs.
func (s Space) WorkflowPreviousIndex(workflowID string) string {
	return s.WorkflowIndex(workflowID) + "@aside"
}

// Invalidation is the channel on which writers publish that a config was overwritten or
// deleted.
func (s Space) Invalidation() string { return s.prefix + "invalidate" }

// Probe is a channel with which a process tests its own subscribed connection.
func (s Space) Probe(name string) string { return s.prefix + "probe:" + Escape(name) }

// Health is a key that health monitors write. There are several, so that each master of a
// Cluster has one.
func (s Space) Health(n int) string { return s.tagged("@health", strconv.Itoa(n)) }

// Active is the key of the sorted set of workflows that publish events.
func (s Space) Active() string { return s.prefix + "active" }

// Ended is the key of the sorted set of workflows that ended recently.
func (s Space) Ended() string { return s.prefix + "ended" }

// ChannelPattern matches the channels of all workflows, for PSUBSCRIBE.
func (s Space) ChannelPattern() string { return s.channel + "workflow:*" }

// ChannelWorkflow is the inverse of Channel. It returns false for other channels.
func (s Space) ChannelWorkflow(channel string) (workflowID string, ok bool) {
	return idIn(channel, s.channel+"workflow:", "")
}

// Channel is the pub/sub channel of a workflow's events.
func (s Space) Channel(workflowID string) string { return s.channel + "workflow:" + Escape(workflowID) }

// Events returns the names of a workflow's event log. They share one slot.
func (s Space) Events(workflowID string) Events {
	base := s.prefix + "events:{" + s.Channel(workflowID) + "}:"
	return Events{
		Channel:  s.Channel(workflowID),
		Seq:      base + "seq",
		Log:      base + "log",
		Snapshot: base + "snapshot",
		Details:  base + "details",
		Epoch:    base + "epoch",
	}
}

// Events are the names of one workflow's event log.
type Events struct {
	Channel  string // pub/sub channel of new events
	Seq      string // id of the last event
	Log      string // list of encoded events
	Snapshot string // sorted set: task -> (attempt, status rank)
	Details  string // hash: task -> encoded last event
	Epoch    string // random id of this log; it changes if the log is lost
}
