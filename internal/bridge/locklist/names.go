package locklist

const (
	// UsualPermits is how many permits to read of a limit whose size is unknown.
	UsualPermits = 1000
	// maxNames is the most locks and permits that are read by name, without a scan. Each permit costs a GET even if it
	// is free, and a limit may have millions.
	maxNames = 50_000
)

// Name identifies a lock, or a permit of a limit if Permit is above 0.
type Name struct {
	Resource  string
	Permit    int
	TaskQueue bool
}

// Names is a set of names.
type Names map[Name]bool

// AddPermitsUpTo adds the permits of a limit from 1 to last.Permit. If the set could get too large for a direct read,
// AddPermitsUpTo adds none and returns false.
func (n Names) AddPermitsUpTo(last Name) bool {
	if last.Permit > maxNames-len(n) {
		return false
	}
	for name := last; name.Permit > 0; name.Permit-- {
		n[name] = true
	}
	return true
}
