package accounts

import (
	"hash/maphash"
	"net/http"
	"slices"
	"sync"
	"time"
)

// A process sends requests for at most mostProbes paths past an empty bucket, in each probeInterval.
const mostProbes, probeInterval = 4, 5 * time.Minute

// probes finds out whether a remainder without a size is that of one path only. No header can show that, so the first
// request for another path is sent although the bucket is empty. The zero value is ready to use, and safe for
// concurrent use.
type probes struct {
	mu    sync.Mutex
	tried []uint64 // hashes of paths
	since time.Time
}

// try notes the path of a request, and reports whether it is new and may be tried.
func (p *probes) try(r *http.Request) bool {
	path := maphash.String(routeSeed, r.Method+r.URL.Path)
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.since) > probeInterval {
		p.tried, p.since = nil, time.Now()
	}
	if len(p.tried) >= mostProbes || slices.Contains(p.tried, path) {
		return false
	}
	p.tried = append(p.tried, path)
	return true
}
