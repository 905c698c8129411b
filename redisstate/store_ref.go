package redisstate

// RefOf returns the ref that Set would return for an entry, and does no I/O. A program whose Source has
// the config can so begin while Redis is away: the first read by the ref saves it. Errors: those of Set
// for an invalid entry.
func (s *Store) RefOf(e Entry) (Ref, error) {
	all, err := s.prepare([]Entry{e})
	if err != nil {
		return Ref{}, err
	}
	return all[0].Ref, nil
}
