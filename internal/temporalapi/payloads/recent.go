package payloads

// maxCounted limits the entries in each of a recentMap's two maps, so that each takes about 5 MB at most.
const maxCounted = 20_000

// recentMap is a map that forgets the entries that were not set for the longest time: when the map recent is full, it becomes
// the map older, whose previous entries are dropped. Zero values take no memory. The zero recentMap is ready to use.
type recentMap[K, V comparable] struct {
	recent, older map[K]V
}

func (m *recentMap[K, V]) load(key K) V {
	if value, isRecent := m.recent[key]; isRecent {
		return value
	}
	return m.older[key]
}

func (m *recentMap[K, V]) set(key K, value V) {
	var zero V
	if value == zero {
		delete(m.recent, key)
		delete(m.older, key)
		return
	}
	if m.recent == nil || len(m.recent) >= maxCounted {
		m.older, m.recent = m.recent, make(map[K]V)
	}
	m.recent[key] = value
}
