package accounts

import (
	"cmp"
	"hash/maphash"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
)

// In each probeInterval, a process tries at most maxProbes URL paths despite an empty bucket. If all paths do share the
// bucket's limit, those probes cause less than one rejection a minute.
const maxProbes, probeInterval = 4, 5 * time.Minute

// probes finds out whether a used-up limit applies to only one URL path, if the API reports a remaining count but no
// limit. No header can show that. So the first request for a path is sent as a probe, although the bucket is empty. The
// response to a probe can have:
//
//	no limits                  The path stays open.
//	a count like the bucket's  The path shares the bucket.
//	a higher count             The path has its own limit, or the bucket has refilled. In both cases there is room, so
//	                           the path stays open for half of the difference, and each response renews that.
//
// Requests to an open path may pass the empty bucket. correction.showsOtherLimit decides whether a higher count also
// proves that paths have different limits. The zero value is ready to use, and safe for concurrent use.
type probes struct {
	mu    sync.Mutex
	tried []uint64 // tried has the hashes of the paths that were tried in the current probeInterval.
	since time.Time
	open  []openPath // open has the paths that a probe has found room for, at most the last maxProbes.

	firstPath       uint64 // firstPath is the hash of the first path whose response had only a remaining count.
	hasSeveralPaths bool
}

// openPath is a URL path for which a probe has found room. The given number of its requests may be sent although the
// account's bucket is empty.
type openPath struct {
	hash     uint64
	requests float64
}

// try reports whether a request may be sent despite an empty bucket. It may if a probe has found room for the request's
// path, or if the path has not been probed yet and the process has probes left.
func (p *probes) try(r *http.Request) bool {
	path := hashOfPath(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := p.indexOfOpen(path); i >= 0 {
		p.open[i].requests--
		return true
	}
	return p.addTried(path)
}

// isOpen reports whether a probe has shown that the path of a request has room.
func (p *probes) isOpen(r *http.Request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.open) > 0 && p.indexOfOpen(hashOfPath(r)) >= 0
}

// noteAnswer records the path of a response that reports a remaining count without a limit. It reports whether the
// process has got such counts for more than one path.
func (p *probes) noteAnswer(r *http.Request, a answer) (hasSeveralPaths bool) {
	if !slices.ContainsFunc(a.reported, limitheader.ReportedLimit.HasOnlyRemaining) {
		return false
	}
	path := hashOfPath(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.ContainsFunc(a.reported, func(l limitheader.ReportedLimit) bool { return l.HasOnlyRemaining() && l.Remaining < 1 }) {
		p.addTried(path) // This path is used up, so a probe for it would only be rejected.
	}
	p.firstPath = cmp.Or(p.firstPath, path)
	p.hasSeveralPaths = p.hasSeveralPaths || path != p.firstPath
	return p.hasSeveralPaths
}

// noteProbe records the response to a probe, which is a request that was sent despite the empty buckets in passed. If
// the response shows room, further requests to the same path may pass those buckets too.
func (p *probes) noteProbe(r *http.Request, a answer, passed map[string]bucket) {
	path := hashOfPath(r)
	room := math.Inf(1)
	for _, l := range a.reported {
		room = min(room, (l.Remaining-passed[l.Name].Seen)/2)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open = slices.DeleteFunc(p.open, func(o openPath) bool { return o.hash == path })
	if !a.isFreshSuccess() || a.isUsedUp || room < 1 {
		return
	}
	if len(a.reported) == 0 {
		p.tried = slices.DeleteFunc(p.tried, func(other uint64) bool { return other == path })
	}
	if len(p.open) == maxProbes {
		p.open = p.open[1:]
	}
	p.open = append(p.open, openPath{hash: path, requests: room})
}

// The callers of the two methods below hold the mutex.

func (p *probes) indexOfOpen(path uint64) int {
	return slices.IndexFunc(p.open, func(o openPath) bool { return o.hash == path && o.requests >= 1 })
}

func (p *probes) addTried(path uint64) (isAdded bool) {
	if time.Since(p.since) > probeInterval {
		p.tried, p.since = nil, time.Now()
	}
	if len(p.tried) >= maxProbes || slices.Contains(p.tried, path) {
		return false
	}
	p.tried = append(p.tried, path)
	return true
}

func hashOfPath(r *http.Request) uint64 { return maphash.String(routeSeed, r.Method+r.URL.Path) }
