package accounts

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"unicode"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

// key identifies an account.
type key struct {
	id string // a hash of the host, the credential, the model and the limit

	// For people. The limit is "" unless the credential has several.
	host, model, limit string
}

// shownIDLength is how many characters of its id the name of an account has.
const shownIDLength = 6

// String returns the name that people see, such as "api.anthropic.com claude-x 3fa9c1".
func (k key) String() string {
	return strings.Join(strings.Fields(k.host+" "+k.model+" "+k.limit+" "+excerpt.Of(k.id, shownIDLength)), " ")
}

// of returns the key for one of several limits. For "", that is k.
func (k key) of(limit string) key {
	if limit == "" {
		return k
	}
	return key{id: hash(k.id, limit), host: k.host, model: k.model, limit: shownName(limit)}
}

var plainName = regexp.MustCompile(`^[\w-]{1,40}$`)

// shownName returns the name that a service has given to a limit, or a few characters of its hash if it could be a path.
func shownName(name string) string {
	if plainName.MatchString(name) {
		return name
	}
	return hash(name)[:shownIDLength]
}

// stateFormat is a part of each id. Raise it when a release changes the fields of a state. A swap erases those that
// its worker does not know, so old and new workers have to keep separate copies.
const stateFormat = 3

func hash(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %q", stateFormat, parts))
	return hex.EncodeToString(sum[:16])
}

// description is what the transport needs to know of a request.
type description struct {
	key  key
	cost cost // an estimate
	// isRepeatable means that the request may be sent again even if it was executed.
	isRepeatable bool
}

// describe reads a request. owner replaces the credential unless it is "".
func describe(r *http.Request, owner string) description {
	b := bodyOf(r)
	use := modelUseOf(r, b)
	host := strings.ToLower(r.URL.Host)
	if owner == "" {
		owner = credentialOf(r)
	}
	tokens := float64(b.textBytes) / bytesPerToken
	d := description{
		key:          key{id: hash(host, owner, use.model), host: printable(host), model: printable(use.model)},
		cost:         cost{requests: 1, input: tokens, inputAndOutput: tokens + b.maxOutput},
		isRepeatable: use.isCall || isIdempotent(r),
	}
	if use.countsTokens {
		d.key, d.cost = d.key.of("count_tokens"), cost{requests: 1}
	}
	return d
}

// bodyOf scans a copy of a request's body. Without one, only its length is known.
func bodyOf(r *http.Request) body {
	unread := body{textBytes: max(r.ContentLength, 0)}
	if !hasBody(r) || r.GetBody == nil {
		return unread
	}
	copied, err := r.GetBody()
	if err != nil {
		return unread
	}
	b := scanBody(copied)
	_ = copied.Close()

	// In Anthropic's and OpenAI's SDKs, GetBody may rewind and return the reader that Body has too.
	if rewound, err := r.GetBody(); err == nil {
		_ = rewound.Close()
	}
	return b
}

// maxNameBytes bounds the names that come from requests and responses.
const maxNameBytes = 80

// printable returns a name that is short, and safe on one line of a terminal.
func printable(name string) string {
	return excerpt.Of(strings.Map(func(c rune) rune {
		if c == ' ' || !unicode.IsPrint(c) {
			return '_'
		}
		return c
	}, name), maxNameBytes)
}
