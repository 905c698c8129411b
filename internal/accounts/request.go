package accounts

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"reflect"
	"regexp"
	"strings"
	"unicode"

	"github.com/compozy/temporal-redis/internal/accounts/apirequest"
	"github.com/compozy/temporal-redis/internal/excerpt"
)

// key identifies an account.
type key struct {
	id string // id is a hash of the host, the credential, the model and the quota.

	// host, model and limit are shown to people. limit is the name of the quota, or "" unless the credential has
	// several quotas.
	host, model, limit string
}

// shownIDLength is the number of characters of an account's id that appear in the account's name.
const shownIDLength = 6

// String returns the account's name as people see it, such as "api.anthropic.com claude-x 3fa9c1".
func (k key) String() string {
	return strings.Join(strings.Fields(k.host+" "+k.model+" "+k.limit+" "+excerpt.Of(k.id, shownIDLength)), " ")
}

// of returns the key for the same host, credential and model as k, but for the quota with the name limit. If limit is
// empty, it returns k.
func (k key) of(limit string) key {
	if limit == "" {
		return k
	}
	return key{id: hash(k.id, limit), host: k.host, model: k.model, limit: shownName(limit)}
}

var plainName = regexp.MustCompile(`^[\w-]{1,40}$`)

// shownName returns the name of a quota as it may be stored and shown. A name that is not a short, plain word could
// contain a URL path, so it is replaced by a few characters of its hash.
func shownName(name string) string {
	if plainName.MatchString(name) {
		return name
	}
	return hash(name)[:shownIDLength]
}

// stateFormat is a version number that is hashed into each account's id. Raise it when a release changes the fields of
// the type state, so that old and new workers use separate Redis keys. Otherwise an old worker would erase the new
// fields whenever it writes the state.
const stateFormat = 3

func hash(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %q", stateFormat, parts))
	return hex.EncodeToString(sum[:16])
}

// description is what the transport needs to know about a request: its account, its cost, and whether it is safe to
// repeat.
type description struct {
	key  key
	cost cost // cost is estimated from the request's body.
	// isRepeatable means that the request may be sent again even if it was executed.
	isRepeatable bool
}

// describe finds the account of a request, and estimates the request's cost. owner is the name that the user's function
// Transport.Account has returned for the request. If owner is empty, the request's credential identifies the account
// instead.
func describe(r *http.Request, owner string) description {
	b := bodyOf(r)
	use := apirequest.ModelUseOf(r, b)
	host := strings.Clone(strings.ToLower(r.URL.Host)) // the account and the metrics outlive the request
	if owner == "" {
		owner = apirequest.CredentialOf(r)
	}
	tokens := float64(b.TextBytes) / apirequest.BytesPerToken
	d := description{
		key:          key{id: hash(host, owner, use.Model), host: printable(host), model: printable(use.Model)},
		cost:         cost{requests: 1, input: tokens, inputAndOutput: tokens + b.MaxOutput},
		isRepeatable: use.IsCall || isIdempotent(r),
	}
	if use.CountsTokens {
		d.key, d.cost = d.key.of("count_tokens"), cost{requests: 1}
	}
	return d
}

// bodyOf scans a copy of a request's body. If the request offers no copy through GetBody, only the body's length is
// used.
func bodyOf(r *http.Request) apirequest.Body {
	unread := apirequest.Body{TextBytes: max(r.ContentLength, 0)}
	if !hasBody(r) || r.GetBody == nil {
		return unread
	}
	copied, err := r.GetBody()
	if err != nil {
		return unread
	}
	b := apirequest.ScanBody(copied)

	// In Anthropic's and OpenAI's SDKs, GetBody may return the same reader as Body, after rewinding it. The scan has
	// then consumed Body, so call GetBody once more to rewind the reader.
	rewound, err := r.GetBody()
	if reflect.ValueOf(copied).Comparable() && copied == rewound {
		return b // This is the body itself, such as a file in Azure's SDK, so it has to stay open.
	}
	_ = copied.Close()
	if err == nil {
		_ = rewound.Close()
	}
	return b
}

// maxNameBytes is the longest name of a host, a model or an error code that is stored or shown.
const maxNameBytes = 80

// printable shortens a name, and replaces its spaces and control characters, so that it is safe to print on one line of
// a terminal.
func printable(name string) string {
	return excerpt.Of(strings.Map(func(c rune) rune {
		if c == ' ' || !unicode.IsPrint(c) {
			return '_'
		}
		return c
	}, name), maxNameBytes)
}
