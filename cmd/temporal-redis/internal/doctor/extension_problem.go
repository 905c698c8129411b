package doctor

import (
	"fmt"

	"go.temporal.io/api/serviceerror"
	"google.golang.org/grpc/codes"
)

// problem is the result of one part of the check "extension". The zero value means that the part has passed.
type problem struct {
	severity severity
	text     string
}

// severity orders problems, from the mildest to the worst. Only the worst fails the check; the others are warnings.
type severity int

const (
	none      severity = iota
	unchecked          // the check could not be made
	limited            // the server rejects a request, or does not wake an activity
	broken             // the server accepts a request and does not act on it, so workflows fail or hang
)

// notChecked returns the problem that subject could not be checked, because step has failed with err.
func notChecked(subject, step string, err error) problem {
	remedy := "check again when this machine and the server are less busy; if a deadline was exceeded, raise --timeout"
	if code := codeOf(err); code == codes.PermissionDenied || code == codes.Unauthenticated {
		remedy = "check again with a worker's credentials, which also need UpdateActivityOptions, PauseActivity and UnpauseActivity"
	}
	return problem{unchecked, fmt.Sprintf("not checked: %s; doctor could not %s (%v); %s", subject, step, err, remedy)}
}

// isRejection reports whether the server does not support a request. Any other error, such as a denial, throttling or a
// timeout, shows nothing about what the server would do with the request.
func isRejection(err error) bool {
	code := codeOf(err)
	return code == codes.Unimplemented || code == codes.InvalidArgument
}

// isGone reports whether the activity or its workflow has closed.
func isGone(err error) bool { return codeOf(err) == codes.NotFound }

func codeOf(err error) codes.Code { return serviceerror.ToStatus(err).Code() }
