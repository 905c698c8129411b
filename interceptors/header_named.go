package interceptors

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/compozy/temporal-redis/interceptors/internal/waitlist"
	"github.com/compozy/temporal-redis/internal/excerpt"
)

// MaxNameBytes is the longest name of a lock or a limit.
const MaxNameBytes = 256

// named lists the locks and limits that WithLock and WithLimit have set for an activity. Several contexts share the
// slices, so the slices must not be modified.
type named struct {
	Locks  []string `json:"locks,omitempty"`
	Limits []limit  `json:"limits,omitempty"`
	// Lock and LockKey keep the original values of the call's policy, because forOlderWorkers overwrites them in the
	// header's Policy (see reservedLockKey).
	Lock    Mode   `json:"lock,omitempty"`
	LockKey string `json:"lock_key,omitempty"`
}

type limit struct {
	Name    string `json:"name"`
	Permits int    `json:"places"`
}

func (l limit) line() waitlist.Name { return waitlist.Name{Name: l.Name, Permits: l.Permits} }

// validate checks names and sizes. These rules must never change, because a replay has to accept and reject
// the same calls as the original run.
func (n *named) validate() error {
	var errs []error
	for _, name := range n.Locks {
		errs = append(errs, validateName("WithLock", name))
	}
	for _, l := range n.Limits {
		errs = append(errs, validateLimit("WithLimit", l))
	}
	return errors.Join(errs...)
}

func validateLimit(function string, l limit) error {
	err := validateName(function, l.Name)
	if l.Permits < 1 {
		return errors.Join(err, fmt.Errorf("%s: the limit %q is %d; use 1 or more", function, excerpt.Of(l.Name, 40), l.Permits))
	}
	return err
}

func validateName(function, name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%s: the name is empty; name what the activity needs, such as \"customer/acme\"", function)
	case len(name) > MaxNameBytes:
		return fmt.Errorf("%s: the name %q… has %d bytes; use at most %d, for example a hash",
			function, excerpt.Of(name, 40), len(name), MaxNameBytes)
	case !utf8.ValidString(name):
		return fmt.Errorf("%s: the name %q is not UTF-8; encode binary ids, for example in hex", function, name)
	}
	return nil
}
