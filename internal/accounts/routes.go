package accounts

import (
	"hash/maphash"
	"net/http"
	"strings"
	"sync"
)

const (
	// maxRoutes is the maximum number of URL path prefixes that one account remembers. That many take about 100 KB.
	// When an account reaches the maximum, it forgets all prefixes and learns them again.
	maxRoutes = 1000
	// maxRouteSegments is the number of leading segments of a URL path that are used to predict its quota.
	maxRouteSegments = 12
	// minAgreeingPaths is how many paths below a prefix have to use the same quota before the quota is assumed for new
	// paths too. For example, if /repos/a, /repos/b and /repos/c use the quota "core", then /repos/d is expected to use
	// "core".
	minAgreeingPaths = 3
)

// routes remembers which URL paths use which quota of a credential, for APIs whose responses name the quota. It keeps
// only hashes of the paths, and only in this process. The zero value is ready to use, and safe for concurrent use.
type routes struct {
	mu       sync.Mutex
	prefixes map[uint64]prefix
}

// prefix records which quota the URL paths with a common beginning, such as /repos, use. limit is the quota that a
// response for such a path has last named, and children counts the different segments seen after the beginning. A whole
// path together with its HTTP method also gets such a record.
type prefix struct {
	limit    string
	children int
	isMixed  bool // The paths that begin with this prefix use different quotas.
}

var routeSeed = maphash.MakeSeed()

// prefixesOf returns a hash for each prefix of a request's path, from the first segment to the whole path. The last
// hash also includes the HTTP method.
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

// limitOf returns the name of the quota that a request is expected to use, or "" if the quota is unknown.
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

// learn records which quota the request's URL path uses. limit is the name of the quota, as the response has reported
// it.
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
