package accounts

import (
	"hash/maphash"
	"net/http"
	"slices"
	"sync"
	"time"
)

// A process sends requests for at most maxProbes paths past an empty bucket, in each probeInterval.
const maxProbes, probeInterval = 4, 5 * time.Minute

// probes finds out whether a remaining count without a limit is that of one path only. No header can show that, so the first
// request for another path is sent although the bucket is empty. The zero value is ready to use, and safe for
// concurrent use.
type probes struct {
	mu    sync.Mutex
	tried []uint64 // hashes of paths
	free  []uint64 // those of the last paths whose responses have reported no limit
	since time.Time
}

// try notes the path of a request, and reports whether it may pass: because it is new, or has no limit.
func (p *probes) try(r *http.Request) bool {
	path := hashOfPath(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Contains(p.free, path) {
		return true
	}
	if time.Since(p.since) > probeInterval {
		p.tried, p.since = nil, time.Now()
	}
	if len(p.tried) >= maxProbes || slices.Contains(p.tried, path) {
		return false
	}
	p.tried = append(p.tried, path)
	return true
}

// isFree reports whether a probe has shown that the path of a request has no limit.
func (p *probes) isFree(r *http.Request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.free) > 0 && slices.Contains(p.free, hashOfPath(r))
}

// note takes the answer to a probe. A success without limits says nothing about the bucket, and frees only its own path.
func (p *probes) note(r *http.Request, a answer) {
	path := hashOfPath(r)
	isPath := func(other uint64) bool { return other == path }
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = slices.DeleteFunc(p.free, isPath)
	if !a.isFreshSuccess() || len(a.reported) > 0 {
		return
	}
	p.tried = slices.DeleteFunc(p.tried, isPath)
	if len(p.free) == maxProbes {
		p.free = p.free[1:]
	}
	p.free = append(p.free, path)
}

func hashOfPath(r *http.Request) uint64 { return maphash.String(routeSeed, r.Method+r.URL.Path) }
