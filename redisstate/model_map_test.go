package redisstate

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// model describes, with plain maps, what a store must hold. Its times count from the start of the test.
type model struct {
	now      time.Duration
	current  map[string]modelEntry // by id
	previous map[Ref]modelEntry
	indexes  map[string]*modelIndex // of previous versions, by workflow
	contents map[Ref]int            // of every reference that Set has returned
	saved    map[[2]string]bool     // by each workflow and id that Set was called with
}

// modelEntry is a config in the model.
type modelEntry struct {
	value    int
	workflow string
	ttl      time.Duration
	expires  time.Duration
}

// modelIndex is the index of a workflow's previous versions.
type modelIndex struct {
	refs    map[Ref]bool
	expires time.Duration
}

func newModel() *model {
	return &model{
		current:  map[string]modelEntry{},
		previous: map[Ref]modelEntry{},
		indexes:  map[string]*modelIndex{},
		contents: map[Ref]int{},
		saved:    map[[2]string]bool{},
	}
}

// live returns the current config of an id, unless that has expired.
func (m *model) live(id string) (modelEntry, bool) {
	e, ok := m.current[id]
	return e, ok && e.expires > m.now
}

// liveIndex returns the index of a workflow, or nil if that has expired.
func (m *model) liveIndex(workflow string) *modelIndex {
	if index := m.indexes[workflow]; index != nil && index.expires > m.now {
		return index
	}
	return nil
}

// isCurrent reports whether the key names the current config of its id.
func (m *model) isCurrent(key Key) bool {
	e, ok := m.live(key.ID)
	return ok && (key.Digest == "" || m.contents[Ref(key)] == e.value)
}

// ttl returns the remaining TTL of a key's config, or 0 if it does not exist.
func (m *model) ttl(key Key) time.Duration {
	expires := m.previous[Ref(key)].expires
	if m.isCurrent(key) {
		expires = max(expires, m.current[key.ID].expires)
	}
	return max(expires-m.now, 0)
}

// read returns the value that a key names.
func (m *model) read(key Key) (value int, exists bool) {
	value = m.contents[Ref(key)]
	if key.Digest == "" {
		value = m.current[key.ID].value
	}
	return value, m.ttl(key) > 0
}

// knownRefs returns every reference that Set has returned, in a fixed order.
func (m *model) knownRefs() []Ref {
	return slices.SortedFunc(maps.Keys(m.contents), func(a, b Ref) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Digest, b.Digest))
	})
}

// currentOf returns the ids of a workflow's configs, sorted. For "" it returns all ids.
func (m *model) currentOf(workflow string) []string {
	var ids []string
	for id := range m.current {
		e, ok := m.live(id)
		if ok && (workflow == "" || e.workflow == workflow) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// previousOf returns the references to a workflow's previous versions.
func (m *model) previousOf(workflow string) []Ref {
	index := m.liveIndex(workflow)
	if index == nil {
		return nil
	}
	var refs []Ref
	for ref := range index.refs {
		if e := m.previous[ref]; e.expires > m.now && e.workflow == workflow {
			refs = append(refs, ref)
		}
	}
	return refs
}

func (m *model) set(ref Ref, e modelEntry) {
	e.expires = m.now + e.ttl
	old, existed := m.live(ref.ID)
	switch {
	case !existed:
	case old.value != e.value:
		m.keepPrevious(ref.ID, old)
	case old.workflow == e.workflow && e.ttl <= old.ttl: // the store only extends it
		e.ttl = old.ttl
		e.expires = max(old.expires, e.expires)
	default: // the store writes the same content again
		e.ttl = max(e.ttl, old.ttl)
		e.expires = max(old.expires, m.now+e.ttl)
	}
	m.current[ref.ID] = e
	m.contents[ref] = e.value
	m.saved[[2]string{e.workflow, ref.ID}] = true
}

// keepPrevious keeps the overwritten content of an id as a previous version.
func (m *model) keepPrevious(id string, old modelEntry) {
	var ref Ref
	for known, value := range m.contents {
		if known.ID == id && value == old.value {
			ref = known
		}
	}
	expires := max(m.now+old.ttl, old.expires)
	old.expires = max(m.previous[ref].expires, expires)
	m.previous[ref] = old
	if old.workflow == "" {
		return
	}

	index := m.liveIndex(old.workflow)
	if index == nil {
		index = &modelIndex{refs: map[Ref]bool{}}
		m.indexes[old.workflow] = index
	}
	index.refs[ref] = true
	index.expires = max(index.expires, expires)
}

// extend raises the TTL of a key's config to at least ttl. 0 means the TTL that it was saved with.
func (m *model) extend(key Key, ttl time.Duration) {
	if m.isCurrent(key) {
		e := m.current[key.ID]
		e.expires = max(e.expires, m.now+cmp.Or(ttl, e.ttl))
		m.current[key.ID] = e
	}
	m.extendPrevious(Ref(key), ttl)
}

// extendPrevious extends a previous version, if it exists, and the index that lists it.
func (m *model) extendPrevious(ref Ref, ttl time.Duration) {
	e := m.previous[ref]
	if e.expires <= m.now {
		return
	}
	atLeast := m.now + cmp.Or(ttl, e.ttl)
	e.expires = max(e.expires, atLeast)
	m.previous[ref] = e
	if index := m.liveIndex(e.workflow); index != nil {
		index.expires = max(index.expires, atLeast)
	}
}

func (m *model) delete(key Key) {
	if m.isCurrent(key) {
		delete(m.current, key.ID)
	}
	for ref := range m.previous {
		if ref.ID == key.ID && (key.Digest == "" || key.Digest == ref.Digest) {
			delete(m.previous, ref)
		}
	}
}
