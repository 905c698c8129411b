// Package sizing has no code. Its nightly test measures how many bytes of Redis a config, a workflow's events,
// a lock and a payload take, and compares them with the table in docs/memory.md. The tests TestScaling_* measure the
// commands and the processor time in docs/scaling.md.
package sizing
