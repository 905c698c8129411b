package web

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/childid"
	"github.com/compozy/temporal-redis/notifier"
)

// parents finds the parents of unnamed children for one request. It reads Redis only for a workflow that is not in the
// request's list.
type parents struct {
	unlisted *storedParents

	listed []*notifier.Summary
	byID   map[string]string // the parents of the unnamed children in listed; nil until it is needed

	// After Redis has failed, the request does not wait for it again until retryAt.
	failure error
	retryAt time.Time
}

// useList sets all workflows of the overview.
func (p *parents) useList(all []*notifier.Summary) { p.listed, p.byID = all, nil }

// of returns the parent of an unnamed child, or "" if it is unknown.
func (p *parents) of(id string) (string, error) {
	if p.byID == nil {
		p.byID = make(map[string]string)
		for _, w := range p.listed {
			if childid.IsGenerated(w.ID) {
				p.byID[w.ID] = childid.Owner(w.ID, w.ParentID, w.ParentRunID)
			}
		}
	}
	if parent, isListed := p.byID[id]; isListed {
		return parent, nil
	}
	if time.Now().Before(p.retryAt) {
		return "", p.failure
	}
	parent, err := p.unlisted.of(id)
	if err != nil {
		p.failure, p.retryAt = err, time.Now().Add(transientTTL)
	}
	return parent, err
}

// maxStoredParents bounds the memory of storedParents to about 10 MB.
const maxStoredParents = 50_000

// storedParents reads the parents of unnamed children from Redis, and remembers them for all requests of a handler. The
// parent of a generated id never changes. It is safe for concurrent use.
type storedParents struct {
	states func(ctx context.Context, workflowID string) ([]notifier.Event, error)

	mu   sync.Mutex
	byID map[string]storedParent
}

type storedParent struct {
	id     string // "" if Redis did not know it
	readAt time.Time
}

// of returns the parent of an unnamed child, or "" if Redis did not know it within the last permissionTTL.
func (s *storedParents) of(id string) (string, error) {
	s.mu.Lock()
	known := s.byID[id]
	s.mu.Unlock()
	if known.id != "" || time.Since(known.readAt) < permissionTTL {
		return known.id, nil
	}

	// The hub has a timeout of its own, and the request's context may belong to another request by now.
	states, err := s.states(context.Background(), id)
	if err != nil {
		return "", err
	}
	var child notifier.Workflow
	for _, ev := range states {
		child.Apply(ev)
	}
	parentID := childid.Owner(id, child.ParentID, child.ParentRunID)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil || len(s.byID) >= maxStoredParents {
		s.byID = make(map[string]storedParent)
	}
	s.byID[strings.Clone(id)] = storedParent{id: parentID, readAt: time.Now()}
	return parentID, nil
}

// forgetIfUnknown makes the next call of the method of read Redis again, unless the parent is known.
func (s *storedParents) forgetIfUnknown(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID[id].id == "" {
		delete(s.byID, id)
	}
}
