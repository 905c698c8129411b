// Package rediserr decides what an error from Redis means: an outage that passes, a denied
// access that needs an operator, a wrong request, or a caller that gave up. Other packages
// use it instead of the texts of such errors. The table in outages.go says which replies count as
// an outage.
//
// Errors keep their causes: errors.Is and errors.As reach the error of go-redis or net. Their
// texts name the operation and the key family, and never a key, a value or a password.
//
// Callers decide whether to retry, and for how long.
package rediserr
