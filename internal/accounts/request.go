package accounts

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"unicode"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

// key identifies an account.
type key struct {
	id          string // a hash of the host, the credential and the model
	host, model string // for people
}

// shownOfID is how many characters of its id the name of an account has.
const shownOfID = 6

// String returns the name that people see, such as "api.anthropic.com claude-x 3fa9c1".
func (k key) String() string {
	return strings.Join(strings.Fields(k.host+" "+k.model+" "+excerpt.Of(k.id, shownOfID)), " ")
}

// describe returns the account of a request and an estimate of its cost. owner replaces the credential unless it is "".
func describe(r *http.Request, owner string) (key, cost) {
	b := bodyOf(r)
	host := strings.ToLower(r.URL.Host)
	model := cmp.Or(modelIn(r.URL.EscapedPath()), b.model)
	if owner == "" {
		owner = credentialOf(r)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", host, owner, model))

	tokens := float64(b.textBytes) / bytesPerToken
	estimate := cost{requests: 1, input: tokens, inputAndOutput: tokens + b.maxOutput}
	return key{id: hex.EncodeToString(sum[:16]), host: printable(host), model: printable(model)}, estimate
}

func hasBody(r *http.Request) bool { return r.Body != nil && r.Body != http.NoBody }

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

// modelIn returns the model that an escaped path names, as those of Azure, Gemini and Bedrock do, or "".
func modelIn(path string) string {
	for _, marker := range []string{"/deployments/", "/models/", "/model/"} {
		_, rest, found := strings.Cut(path, marker)
		if !found {
			continue
		}
		model, _, _ := strings.Cut(rest, "/")
		if marker == "/models/" { // a method follows, as in "gemini-x:generateContent"
			model, _, _ = strings.Cut(model, ":")
		}
		model, _ = url.PathUnescape(model) // Bedrock's may have slashes; EscapedPath is always valid
		return model
	}
	return ""
}

// credentialHeaders select the account at some provider.
var credentialHeaders = []string{"X-Api-Key", "Api-Key", "X-Goog-Api-Key", "Openai-Organization", "Openai-Project"}

// credentialOf returns all that tells a provider whose request this is. It is secret.
func credentialOf(r *http.Request) string {
	authorization := r.Header.Get("Authorization")
	if _, scope, isSigned := strings.Cut(authorization, " Credential="); isSigned { // the rest of AWS's differs each time
		authorization, _, _ = strings.Cut(scope, "/")
	}
	parts := []string{authorization, r.URL.Query().Get("key")}
	for _, name := range credentialHeaders {
		parts = append(parts, r.Header.Get(name))
	}
	return strings.Join(parts, "\n")
}

// printable returns a name that is short, and safe on one line of a terminal.
func printable(name string) string {
	const longest = 80
	return excerpt.Of(strings.Map(func(c rune) rune {
		if c == ' ' || !unicode.IsPrint(c) {
			return '_'
		}
		return c
	}, name), longest)
}
