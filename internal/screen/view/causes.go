package view

import "github.com/compozy/temporal-redis/internal/bridge/reason"

// Causes caches the causes of errors by their texts, because finding them is most of the work of grouping a batch. A nil
// map caches nothing. It is not safe for concurrent use.
type Causes map[string]errorCause

// errorCause has the results of reason.Cause and reason.Key.
type errorCause struct{ text, key string }

func (c Causes) of(errorText string) errorCause {
	if cause, isCached := c[errorText]; isCached {
		return cause
	}
	cause := errorCause{text: reason.Cause(errorText), key: reason.Key(errorText)}
	if c != nil {
		c[errorText] = cause
	}
	return cause
}
