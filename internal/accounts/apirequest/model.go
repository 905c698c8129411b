package apirequest

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
)

// modelPaths match the URL paths that contain the name of a model. Each pattern has to match up to the end of the path,
// because the paths of other APIs also have words such as "models" and "deployments".
var modelPaths = []*regexp.Regexp{
	// Azure OpenAI has the name of a deployment in the path.
	regexp.MustCompile(`/deployments/([^/]+)/(?:chat/completions|completions|embeddings|responses|` +
		`images/(?:generations|edits)|audio/(?:speech|transcriptions|translations))$`),
	// Gemini and Vertex AI have the model before a colon and a method.
	regexp.MustCompile(`/models/([^/:]+)(?::|%3[Aa])(?:\w*(?:Contents?|[Pp]redict\w*)|countTokens)$`),
	// Bedrock has the model's id before the operation.
	regexp.MustCompile(`/model/([^/]+)/(?:invoke|invoke-with-response-stream|converse|converse-stream|count-tokens)$`),
}

var (
	// generationPath matches the path of a model call that names its model in the body.
	generationPath = regexp.MustCompile(`(?:/messages|/completions|/responses|/embeddings|/api/chat|/api/generate)$`)
	// countingPath matches the path of a call that only counts tokens.
	countingPath = regexp.MustCompile(`(?:/count[_-]tokens|countTokens|/responses/input_tokens)$`)
)

// ModelUse holds the name of the AI model that a request is for, and whether the request calls the model or only counts
// tokens. It is zero for a request to an API that has no models.
type ModelUse struct {
	Model        string
	IsCall       bool // The request is a model call, which changes nothing at the provider and is safe to repeat.
	CountsTokens bool // The request only counts tokens, which is free and has a separate limit.
}

// ModelUseOf takes the model from the request's path, or else from the body's field "model". Other APIs have such a
// field too, for example for the model of a car. So the field counts only if the body also has a prompt, or if the path
// is the path of a model call.
func ModelUseOf(r *http.Request, b Body) ModelUse {
	path := r.URL.EscapedPath()
	var use ModelUse
	if r.Method == http.MethodPost {
		use.Model = modelIn(path)
	}
	if use.Model == "" && b.model == "" {
		return use
	}
	use.CountsTokens = countingPath.MatchString(path)
	use.IsCall = use.Model != "" || use.CountsTokens || generationPath.MatchString(path)
	if use.IsCall || b.hasPrompt {
		use.Model = cmp.Or(use.Model, b.model)
	}
	return use
}

// modelIn returns the name of the model in an escaped URL path, or "" if the path names no model.
func modelIn(path string) string {
	for _, form := range modelPaths {
		if match := form.FindStringSubmatch(path); match != nil {
			// Bedrock's model ids can contain escaped slashes. Unescaping cannot fail, because the path comes from
			// URL.EscapedPath.
			model, _ := url.PathUnescape(match[1])
			return model
		}
	}
	return ""
}
