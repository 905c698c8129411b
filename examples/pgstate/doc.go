// Package pgstate is an example to copy: a guard that rejects writes from stale leases, and a
// PostgreSQL table that is read through Redis.
package pgstate
