// Package locklist lets the CLI and the web UI list locks and permits quickly in a large Redis.
//
// Locks have no index, because an index would cost every acquisition a command. So only a scan of all keys finds them
// all, which takes seconds for each million keys. A caller that knows the names can read their keys directly instead.
//
// A Query is passed in the context, because the signatures of locking.Manager.List and web.Options.Limits are public
// and cannot change, and users' programs have no use for a Query.
package locklist

import (
	"context"
	"sync/atomic"
	"time"
)

// QuickScan is how long the CLI and the web UI wait for a scan of all keys. After that, they show the locks and permits
// that they can read by name.
const QuickScan = 300 * time.Millisecond

// Query changes what locking.Manager.List does. With the zero value, List does what it documents.
type Query struct {
	// Only has the locks and permits to read directly. If it is nil, List scans.
	Only Names
	// SkipWaiters leaves Held.Waiters unknown. Counting the waiters reads the list of all connections of Redis.
	SkipWaiters bool
	// Progress, if set, is updated during a scan.
	Progress *Progress
}

type queryKey struct{}

// WithQuery returns a context that has the query.
func WithQuery(ctx context.Context, q Query) context.Context {
	return context.WithValue(ctx, queryKey{}, q)
}

// QueryOf returns the query of a context, or the zero value.
func QueryOf(ctx context.Context) Query {
	q, _ := ctx.Value(queryKey{}).(Query)
	return q
}

// Progress counts the keys of a scan, over all servers.
type Progress struct {
	Scanned atomic.Int64 // the estimated number of keys scanned so far, which may exceed Total
	Total   atomic.Int64 // the number of all keys; 0 if Redis denies DBSIZE
}
