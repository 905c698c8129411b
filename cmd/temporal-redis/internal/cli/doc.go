// Package cli has what the commands of temporal-redis share:
//
//	connection*.go           the flags that select Redis and Temporal, and the plugin and the client that result
//	namespace.go             warnings about a namespace that the user has probably not meant
//	streams.go, terminal.go  the standard output and the standard error
//	output.go, fit.go        JSON, tables and paragraphs
//	scan.go                  the progress of a scan of Redis
//
// Not for: the logic of a command.
package cli
