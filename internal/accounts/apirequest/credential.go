package apirequest

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// credentialHeaders are the headers, besides Authorization, with which well-known services identify an account.
var credentialHeaders = []string{
	"X-Api-Key", "Api-Key", "X-Goog-Api-Key", "Openai-Organization", "Openai-Project",
	"Private-Token", "X-Auth-Token", "X-Auth-Key", "Ocp-Apim-Subscription-Key", "Stripe-Account", "X-Shopify-Access-Token",
}

// CredentialOf returns all parts of a request that tell the service whose request it is. The result is secret, and must
// only be stored as a hash.
func CredentialOf(r *http.Request) string {
	query := r.URL.Query()
	parts := []string{signerOf(r.Header.Get("Authorization")), query.Get("key")}
	for _, name := range credentialHeaders {
		parts = append(parts, r.Header.Get(name))
	}
	if strings.Join(parts, "") == "" {
		maps.DeleteFunc(query, func(name string, _ []string) bool { return namesKeyOfData(name) })
		parts = slices.Concat(parts, likelyCredentials(r.Header), likelyCredentials(query))
	}
	return strings.Join(parts, "\n")
}

// likelyCredentials returns, as sorted "name=value" pairs, the headers or query parameters whose names look like the
// names of credentials.
func likelyCredentials(fields map[string][]string) (all []string) {
	for name, values := range fields {
		if value := strings.Join(values, ","); value != "" && namesCredential(name) {
			all = append(all, strings.ToLower(name)+"="+signerOf(value))
		}
	}
	slices.Sort(all)
	return all
}

var (
	nameWord = regexp.MustCompile(`[A-Z]*[a-z]+|[A-Z]+`)
	// credentialName matches a name that looks like the name of a credential, such as "api-token". The name has to be
	// in lower case, with hyphens between its words.
	credentialName = regexp.MustCompile(`(key|token|secret|password|credentials?|auth|authorization|authentication|jwt|` +
		`(app|application|client|key)-?id)$`)
	// changingName matches names such as "page-token", which look like credentials, but whose values change from
	// request to request. If those values counted as credentials, each value would get its own account.
	changingName = regexp.MustCompile(`idempoten|dedup|csrf|xsrf|forgery|authenticity|verif|captcha|nonce|signature|temp-?auth$|websocket|` +
		`pag(e|ing|ination)-?(key|token)|continu|cursor|(^|amzn?-)client-?token|(^|-)(` +
		`next|prev|previous|start|end|last|after|before|from|to|since|min|max|skip|offset|marker|scroll|seek|resume|resumption|` +
		`sync|delta|change|request|trace|correlation|transaction|operation|retry|unique|lock|lease|upload|task|job|device|` +
		`sort|order|group|filter|search|query|lookup|partition|row|range|hash|shard|routing|primary|foreign|cache|surrogate|` +
		`document|doc|entity|object|item|record|resource|file|issue|message|event|meta|tag|field|encryption)(-|key|token)`)
	// keyOfCaller matches the names ending in "-key" that identify the caller, such as "api-key" or "license-key".
	keyOfCaller = regexp.MustCompile(`(api|app|application|access|auth[a-z]*|secret|private|public|security|session|subscription|` +
		`licen[cs]e|registration|consumer|developer|dev|client|user|account|tenant|partner|merchant|service|server|master|admin|read|write)-key$`)
)

func wordsOf(name string) string {
	return strings.ToLower(strings.Join(nameWord.FindAllString(name, -1), "-"))
}

// namesKeyOfData reports whether a query parameter such as documentKey identifies data, and not the caller. That is
// assumed for every name that ends in "key", except for those that keyOfCaller matches, such as apiKey. Headers are not
// checked this way, because a header such as "X-Acme-Key" usually holds the API key of the service Acme.
func namesKeyOfData(parameter string) bool {
	words := wordsOf(parameter)
	return strings.HasSuffix(words, "-key") && !keyOfCaller.MatchString(words)
}

func namesCredential(name string) bool {
	words := wordsOf(name)
	if words == "proxy-authorization" || !credentialName.MatchString(words) {
		return false
	}
	return strings.Contains(words, "api-key") || !changingName.MatchString(words)
}

var (
	oauth1Consumer = regexp.MustCompile(`oauth_consumer_key="[^"]*"`)
	oauth1Token    = regexp.MustCompile(`oauth_token="[^"]*"`)
)

// signerOf returns the part of an Authorization header that stays the same from request to request. AWS and OAuth 1
// sign each request, so for them it returns only the key id, or the consumer key and token. Other headers are returned
// whole.
func signerOf(authorization string) string {
	if _, scope, isOfAWS := strings.Cut(authorization, " Credential="); isOfAWS {
		keyID, _, _ := strings.Cut(scope, "/")
		return keyID
	}
	if strings.HasPrefix(authorization, "OAuth ") && oauth1Consumer.MatchString(authorization) {
		return oauth1Consumer.FindString(authorization) + oauth1Token.FindString(authorization)
	}
	return authorization
}

// IsDenial reports whether a response's status may mean that the request's token or signature has expired.
func IsDenial(r *http.Request, status int) bool {
	isOfAWS := strings.HasPrefix(r.Header.Get("Authorization"), "AWS4-")
	return status == http.StatusUnauthorized || (status == http.StatusForbidden && isOfAWS)
}
