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

// modelUseOf takes the model from the path, or else from the body. Other APIs have a field "model" too, as for a car,
// so that counts only beside a prompt, or with the path of a model call.
func modelUseOf(r *http.Request, b body) modelUse {
	path := r.URL.EscapedPath()
	var use modelUse
	if r.Method == http.MethodPost {
		use.model = modelIn(path)
	}
	if use.model == "" && b.model == "" {
		return use
	}
	use.countsTokens = countingPath.MatchString(path)
	use.isCall = use.model != "" || use.countsTokens || generationPath.MatchString(path)
	if use.isCall || b.hasPrompt {
		use.model = cmp.Or(use.model, b.model)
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
