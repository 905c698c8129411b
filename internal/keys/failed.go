package keys

// Failed is the key of the sorted set of workflows that failed or timed out.
func (s Space) Failed() string { return s.prefix + "failed" }
