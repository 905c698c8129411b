package accounts

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
)

// modelPaths are the forms of paths that name a model. Each is matched up to its end, since the paths of other APIs
// have words such as "models" and "deployments" too.
var modelPaths = []*regexp.Regexp{
	// Azure OpenAI
	regexp.MustCompile(`/deployments/([^/]+)/(?:chat/completions|completions|embeddings|responses|` +
		`images/(?:generations|edits)|audio/(?:speech|transcriptions|translations))$`),
	// Gemini and Vertex AI
	regexp.MustCompile(`/models/([^/:]+)(?::|%3[Aa])(?:\w*(?:Contents?|[Pp]redict\w*)|countTokens)$`),
	// Bedrock
	regexp.MustCompile(`/model/([^/]+)/(?:invoke|invoke-with-response-stream|converse|converse-stream|count-tokens)$`),
}

var (
	// generationPath is the end of the path of a model call whose body names the model.
	generationPath = regexp.MustCompile(`(?:/messages|/completions|/responses|/embeddings|/api/chat|/api/generate)$`)
	// countingPath is that of a call that only counts tokens.
	countingPath = regexp.MustCompile(`(?:/count[_-]tokens|countTokens|/responses/input_tokens)$`)
)

// modelUse is what a request does with a model. The zero value is that of other APIs.
type modelUse struct {
	model        string
	isCall       bool // it changes nothing at the provider
	countsTokens bool // that is free, and has a limit of its own
}

// modelUseOf takes the model from the path, or else the one that the body names.
func modelUseOf(r *http.Request, ofBody string) modelUse {
	path := r.URL.EscapedPath()
	var ofPath string
	if r.Method == http.MethodPost {
		ofPath = modelIn(path)
	}
	use := modelUse{model: cmp.Or(ofPath, ofBody)}
	if use.model != "" {
		use.countsTokens = countingPath.MatchString(path)
		use.isCall = ofPath != "" || use.countsTokens || generationPath.MatchString(path)
	}
	return use
}

// modelIn returns the model that an escaped path names, or "".
func modelIn(path string) string {
	for _, form := range modelPaths {
		if match := form.FindStringSubmatch(path); match != nil {
			model, _ := url.PathUnescape(match[1]) // Bedrock's may have slashes; EscapedPath is always valid
			return model
		}
	}
	return ""
}
