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

// In each probeInterval, a process sends test requests for at most maxProbes URL paths although a bucket is empty (see
// probes). If all paths do share the used-up limit, these tests cause less than one rejection a minute.
const maxProbes, probeInterval = 4, 5 * time.Minute

// probes finds out whether a used-up limit applies to all URL paths of an API, or to only one. If the API reports only
// a remaining count, its headers do not show that. So the first request for a path is sent as a test, called a probe,
// although the bucket is empty. The response to a probe can have:
//
//	no limits                  Requests to the path may ignore the empty bucket.
//	a count like the bucket's  The path shares the bucket.
//	a higher count             The path has its own limit, or the bucket has refilled. In both cases there is room, so
//	                           half of the difference may be sent: 10 requests if the count is 20 higher.
//
// A path is open if its requests may be sent although the bucket is empty. correction.showsOtherLimit decides whether a
// higher count also proves that paths have different limits. The zero value is ready to use, and safe for concurrent
// use.
type probes struct {
	mu    sync.Mutex
	tried []uint64 // tried has the hashes of the paths that were tried in the current probeInterval.
	since time.Time
	open  []openPath // open has up to maxProbes paths whose requests may ignore an empty bucket.

	firstPath       uint64 // firstPath is the hash of the first path whose response had only a remaining count.
	hasSeveralPaths bool
}

// openPath is a URL path whose test request succeeded although the account's bucket was empty. The field requests is
// how many more requests to the path may ignore the empty bucket.
type openPath struct {
	hash     uint64
	requests float64
}

// try reports whether a request may be sent although a bucket is empty. It may if an earlier test request has shown
// that its URL path has room. It may also be sent as such a test itself, if its path is untested and fewer than
// maxProbes paths were tested recently.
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

// isOpen reports whether an earlier test request has shown that the URL path of r has room, although the account's
// bucket is empty.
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
		p.addTried(path) // This path's limit is used up, so mark the path as tested: a test would only be rejected.
	}
	p.firstPath = cmp.Or(p.firstPath, path)
	p.hasSeveralPaths = p.hasSeveralPaths || path != p.firstPath
	return p.hasSeveralPaths
}

// noteProbe records the response to a probe, which is a test request that was sent although a bucket was empty. passed
// has the account's buckets at that moment. If the response shows room, further requests to the same URL path may
// ignore the empty bucket too.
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
