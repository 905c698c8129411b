// Package sizing has no code. Its nightly test measures how many bytes of Redis a config, a workflow's events,
// a lock and a payload take, and compares them with the table in docs/memory.md.
package sizing
