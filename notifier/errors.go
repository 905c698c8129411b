package notifier

import (
	"errors"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

var (
	// ErrInvalidEvent is wrapped by the errors of Publish and Append for an invalid event.
	ErrInvalidEvent = errors.New("invalid event")
	// ErrInvalidOptions is wrapped by errors for invalid options and other arguments.
	ErrInvalidOptions = errors.New("invalid options")
	// ErrUnavailable is wrapped by errors while Redis is unavailable.
	ErrUnavailable = rediserr.ErrUnavailable
	// ErrDenied is wrapped by errors for a wrong password or a missing ACL permission.
	ErrDenied = rediserr.ErrDenied
	// ErrClosed is wrapped by the errors of a publisher or subscriber after Close.
	ErrClosed = rediserr.ErrClosed
)

// family is the label that identifies this package's Redis keys in errors and logs.
const family = "events"
