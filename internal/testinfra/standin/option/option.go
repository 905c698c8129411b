// Package option stands in for the options of Anthropic's SDK; see package anthropic beside it.
package option

import "net/http"

// RequestOption has no effect.
type RequestOption struct{}

// WithHTTPClient has the signature of the SDK's function.
func WithHTTPClient(*http.Client) RequestOption { return RequestOption{} }

// WithMaxRetries has the signature of the SDK's function.
func WithMaxRetries(int) RequestOption { return RequestOption{} }
