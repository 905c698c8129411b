package keys

import "strings"

// Kind is a category of keys, under the name that is shown to operators.
type Kind string

// The kinds of keys.
const (
	KindEvents   Kind = "events"
	KindConfigs  Kind = "configs" // includes cached states, metadata and sessions
	KindPayloads Kind = "payloads"
	KindLocks    Kind = "locks" // includes limits, and the few keys that processes share
	KindOthers   Kind = "others' keys"
)

// KindOf returns the kind of any key. Keys of other namespaces are KindOthers.
func (s Space) KindOf(key string) Kind {
	name, ours := strings.CutPrefix(key, s.prefix)
	if !ours {
		return KindOthers
	}
	family, _, _ := strings.Cut(name, ":")
	switch family {
	case "events", "active", "ended", "failed", "@reclaim":
		return KindEvents
	case "config", "index", "uses", "state", "guard", "changes", "metadata", "session":
		return KindConfigs
	case "payloads":
		return KindPayloads
	case "lock", "fence", "lockgrant", "lockq", "lockwaiters", "hold", "holdsweep",
		"limit", "limitfence", "limitgrant", "limitq", "limitwait", "limitwaiters", "limitsearch":
		return KindLocks
	}
	if strings.HasPrefix(family, "@") {
		return KindLocks
	}
	return KindOthers
}
