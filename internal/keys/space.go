package keys

import (
	"fmt"
	"strconv"
	"strings"
)

// DefaultNamespace is the default prefix of keys.
const DefaultNamespace = "temporal-redis"

// MaxNamespaceBytes is the maximum length of a namespace in bytes.
const MaxNamespaceBytes = 256

// Space builds the names of one namespace. NewSpace creates one; the zero value is not usable. A Space is immutable
// and safe for concurrent use.
type Space struct {
	prefix  string // "<namespace>:"
	channel string // "" or "<channel prefix>:"
}

// NamespaceFor returns the default namespace of a worker. It contains the Temporal
// namespace, so that two Temporal namespaces never share a key.
func NamespaceFor(temporalNamespace string) string {
	return DefaultNamespace + ":" + Escape(temporalNamespace)
}

// NewSpace creates a Space. namespace is the prefix of keys; "" means DefaultNamespace. channelPrefix is the prefix
// of the workflows' channels; "" means none. Both may contain the unreserved characters of RFC 3986, '%' and ':'.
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

// Namespace returns the namespace.
func (s Space) Namespace() string { return strings.TrimSuffix(s.prefix, ":") }

// Probe is a channel with which a process tests its own subscribed connection.
func (s Space) Probe(name string) string { return s.prefix + "probe:" + Escape(name) }

// Health is a key that health monitors write. There are several, so that each master of a
// Cluster has one.
func (s Space) Health(n int) string { return s.tagged("@health", strconv.Itoa(n)) }

// tagged returns a name whose hash tag is the id.
func (s Space) tagged(family, id string) string { return s.prefix + family + ":{" + Escape(id) + "}" }

// idIn returns the id between the prefix and the suffix of a name.
func idIn(name, prefix, suffix string) (string, bool) {
	rest, starts := strings.CutPrefix(name, prefix)
	id, ends := strings.CutSuffix(rest, suffix)
	if !starts || !ends || id == "" {
		return "", false
	}
	return Unescape(id)
}

// checkPrefix checks a namespace or a channel prefix. field names it in the error.
func checkPrefix(field, prefix string) error {
	if len(prefix) > MaxNamespaceBytes {
		return fmt.Errorf("%s is %d bytes long; use at most %d", field, len(prefix), MaxNamespaceBytes)
	}
	for _, c := range prefix {
		unreserved := Escape(string(c)) == string(c)
		if !unreserved && c != ':' && c != '%' {
			return fmt.Errorf("%s has the character %q (it starts with %q); use letters, digits and - . _ ~ : %%", field, c, start(prefix))
		}
	}
	return nil
}
