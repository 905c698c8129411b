// Package rediserr decides what a Redis error means: a transient outage, denied access that needs an operator, an
// invalid request, or a caller that gave up. Other packages use it instead of matching error messages. The table in
// outages.go lists the replies that count as an outage.
//
// Errors keep their causes: errors.Is and errors.As reach the error of go-redis or net. Their messages name the
// operation and the key family, and never a key, a value or a password.
//
// Callers decide whether to retry, and for how long.
package rediserr
