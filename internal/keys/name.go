package keys

import "strings"

// Named is a key that belongs to a name which a user has chosen.
type Named struct {
	// Family is the first word of the key after the namespace. It is "lock" for all keys of locks and limits, and "state"
	// for all keys of a cached state.
	Family string
	// Name is the id of a config, workflow, session or state, or the name of metadata, a lock, a limit or a task queue.
	Name string
	// Part is what follows the "@" in the key of a config or an index, and the channel prefix of events.
	Part string
}

// Parse returns the name in a key. It returns false for the keys that all names share, for large payloads, and for the keys
// of other namespaces, even of one that starts with this namespace.
func (s Space) Parse(key string) (n Named, ok bool) {
	name, ours := strings.CutPrefix(key, s.prefix)
	if !ours {
		return Named{}, false
	}
	family, rest, _ := strings.Cut(strings.TrimPrefix(name, "@queue:"), ":")
	kind, tagged, _ := strings.Cut(rest, "{")
	tag, afterTag, _ := strings.Cut(tagged, "}")

	var escaped string
	switch family {
	case "config", "index", "uses", "metadata", "session":
		escaped, n.Part, _ = strings.Cut(rest, "@")
	case "events":
		var channelPrefix string
		channelPrefix, escaped, ok = strings.CutLast(tag, "workflow:")
		if !ok || kind != "" {
			return Named{}, false
		}
		n.Part = strings.TrimSuffix(channelPrefix, ":")
	case "@limits":
		if part, queue, _ := strings.CutLast(afterTag, ":"); part == ":budget" || part == ":rate" || part == ":clock" {
			family, escaped = "lock", queue
		}
	case "state", "guard", "changes":
		if strings.Count(kind, ":") == 1 {
			family, escaped = "state", tag
		}
	default:
		hasOwnTag := kind == "" || strings.HasSuffix(family, "q") && strings.Count(kind, ":") == 1 // see ListQueue
		if hasOwnTag && !strings.HasPrefix(family, "@") && s.KindOf(key) == KindLocks {
			family, escaped = "lock", tag
		}
	}
	n.Family = family
	n.Name, ok = Unescape(escaped)
	return n, ok && n.Name != ""
}
