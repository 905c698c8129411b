package compozy

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/compozy/temporal-redis/redisstate"
)

// ErrNotFound means that there is no config for the task execution id, or no metadata under the
// key: it was never saved, was deleted or has expired. The error that wraps it has Compozy's
// message.
var ErrNotFound = errors.New("not found")

// Errors for invalid arguments.
var (
	errNoTaskExecID = withText("taskExecID cannot be empty", redisstate.ErrInvalidKey)
	errNoKey        = withText("key cannot be empty", redisstate.ErrInvalidKey)
	errNilConfig    = withText("config cannot be nil", redisstate.ErrInvalidValue)
	errNilData      = withText("data cannot be nil", redisstate.ErrInvalidValue)
)

// compozyError has the message that Compozy's callers look for. errors.Is matches the errors that
// it wraps. It also matches Compozy's own sentinel by message, since this module cannot import
// Compozy.
type compozyError struct {
	text    string
	wrapped []error
}

// withText returns a compozyError.
func withText(text string, wrapped ...error) error {
	return &compozyError{text: text, wrapped: wrapped}
}

func (e *compozyError) Error() string        { return e.text }
func (e *compozyError) Unwrap() []error      { return e.wrapped }
func (e *compozyError) Is(target error) bool { return target.Error() == e.text }

// failed wraps an error of the store with the name of the adapter's operation.
func failed(what, id string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("failed to %s %s: %w", what, shown(id), err)
}

// maxShown is the length in bytes of the longest id that error messages include. No store accepts a longer id.
const maxShown = 1024

// shown formats an id for an error message. The id normally appears unchanged, as in Compozy's errors. It is quoted if
// it contains control characters, and replaced by its length if it is too long.
func shown(id string) string {
	if len(id) > maxShown {
		return strconv.Itoa(len(id)) + " bytes long"
	}
	if strings.ContainsFunc(id, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(id)
	}
	return id
}
