package notifier

import (
	"errors"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

var (
	// ErrInvalidEvent is wrapped by errors of Publish and Append about the event.
	ErrInvalidEvent = errors.New("invalid event")
	// ErrInvalidOptions is wrapped by errors about options and other arguments.
	ErrInvalidOptions = errors.New("invalid options")
	// ErrUnavailable is wrapped by errors that an outage of Redis causes.
	ErrUnavailable = rediserr.ErrUnavailable
	// ErrDenied is wrapped by errors about a wrong password or a missing ACL permission.
	ErrDenied = rediserr.ErrDenied
	// ErrClosed is wrapped by errors about the use of a publisher or subscriber after Close.
	ErrClosed = rediserr.ErrClosed
)

// family is the key family in errors and logs.
const family = "events"
