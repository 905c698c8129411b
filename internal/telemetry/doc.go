// Package telemetry defines the metrics, spans and log attributes of this module.
//
// Label values come from fixed sets; they are never ids or keys, and only LockLocation has addresses.
// Spans and log lines contain no values and no key names. If several workers of a process use the same
// registry, they share the collectors.
//
// If their context has no span, calls to the stores, Acquire, Release, Append and Subscribe start a trace. Other calls,
// and commands that the program sends on the Redis client itself, then get no span.
//
// The package does not export metrics and spans; the program does.
package telemetry
