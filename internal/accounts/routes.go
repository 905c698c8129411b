package accounts

import (
	"hash/maphash"
	"net/http"
	"strings"
	"sync"
)

const (
	// maxRoutes bounds the memory of one account, to about 100 KB. When it is full, it starts again.
	maxRoutes = 1000
	// maxRouteSegments is the number of a path's segments that count.
	maxRouteSegments = 12
	// minAgreeingPaths is the number of paths below a prefix that have to agree, before new ones are assumed to agree too.
	minAgreeingPaths = 3
)

// routes remembers which paths have led to which of a credential's limits, as far as responses name those. It keeps
// only hashes, and only in the process. The zero value is ready to use, and safe for concurrent use.
type routes struct {
	mu       sync.Mutex
	prefixes map[uint64]prefix
}

// prefix is the beginning of some paths, or a whole path with its method.
type prefix struct {
	limit    string
	children int
	isMixed  bool // paths below it lead to different limits
}

var routeSeed = maphash.MakeSeed()

// prefixesOf returns the hashes of a request's prefixes, from the shortest to the whole.
func prefixesOf(r *http.Request) (all []uint64) {
	segments := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	var h maphash.Hash
	h.SetSeed(routeSeed)
	for _, segment := range append(segments[:min(len(segments), maxRouteSegments)], "\x00"+r.Method) {
		_, _ = h.WriteString(segment + "/")
		all = append(all, h.Sum64())
	}
	return all
}

// limitOf returns the limit that a request is expected to count against, or "".
func (r *routes) limitOf(request *http.Request) (limit string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.prefixes == nil {
		return ""
	}
	all := prefixesOf(request)
	for i, hash := range all {
		p, found := r.prefixes[hash]
		if !found {
			break
		}
		if isWhole := i == len(all)-1; isWhole || (p.children >= minAgreeingPaths && !p.isMixed) {
			limit = p.limit
		}
	}
	return limit
}

// learn notes the limit that a response has named.
func (r *routes) learn(request *http.Request, limit string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.prefixes == nil || len(r.prefixes) >= maxRoutes {
		r.prefixes = make(map[uint64]prefix)
	}
	all := prefixesOf(request)
	for i, hash := range all {
		p, found := r.prefixes[hash]
		p.isMixed = p.isMixed || (found && p.limit != limit)
		p.limit = limit
		if i+1 < len(all) {
			if _, hasChild := r.prefixes[all[i+1]]; !hasChild {
				p.children++
			}
		}
		r.prefixes[hash] = p
	}
}
