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

// A process sends requests for at most maxProbes paths past an empty bucket, in each probeInterval. If all paths share
// the limit, that costs under one rejection a minute.
const maxProbes, probeInterval = 4, 5 * time.Minute

// probes finds out whether a remaining count without a limit applies to only one path. No header can show that, so the
// first request for a path is sent although the bucket is empty. Its response can have:
//
//	no limits                  The path stays open.
//	a count like the bucket's  The path shares the bucket.
//	a higher count             The path has its own limit, or the bucket has refilled. In both cases there is room, so
//	                           the path stays open for half of the difference, and each response renews that.
//
// correction.showsOtherLimit decides whether a higher count also proves that paths differ.
// The zero value is ready to use, and safe for concurrent use.
type probes struct {
	mu    sync.Mutex
	tried []uint64 // hashes of paths
	since time.Time
	open  []openPath // the last maxProbes

	firstPath       uint64 // whose response had such a count
	hasSeveralPaths bool
}

// openPath is a path whose next requests may pass an empty bucket.
type openPath struct {
	hash     uint64
	requests float64
}

// try reports whether a request may pass an empty bucket, because its path is open or has not been tried.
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

// noteAnswer records any answer. It reports whether the process has got remaining counts for more than one path.
func (p *probes) noteAnswer(r *http.Request, a answer) (hasSeveralPaths bool) {
	if !slices.ContainsFunc(a.reported, limitheader.ReportedLimit.HasOnlyRemaining) {
		return false
	}
	path := hashOfPath(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.ContainsFunc(a.reported, func(l limitheader.ReportedLimit) bool { return l.HasOnlyRemaining() && l.Remaining < 1 }) {
		p.addTried(path) // a probe would be rejected
	}
	p.firstPath = cmp.Or(p.firstPath, path)
	p.hasSeveralPaths = p.hasSeveralPaths || path != p.firstPath
	return p.hasSeveralPaths
}

// noteProbe records the answer to a request that has passed these buckets.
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
