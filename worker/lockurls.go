package worker

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// lockURLsVariable is the environment variable of Options.LockURLs.
const lockURLsVariable = "REDIS_LOCK_URLS"

// commaBeforeScheme matches a comma between two URLs. Other commas separate the hosts of one URL.
var commaBeforeScheme = regexp.MustCompile(`\s*,\s*([a-z]+(?:\+[a-z]+)?://)`)

// splitURLs splits a list of URLs that are separated by commas or white space.
func splitURLs(text string) []string {
	separatedBySpaces := commaBeforeScheme.ReplaceAllString(text, " $1")
	return strings.Fields(separatedBySpaces)
}

// validateLockURLs checks LockURLs. Errors do not quote the URLs, which may contain passwords.
func (o Options) validateLockURLs() error {
	var errs []error
	if n := len(o.LockURLs); n > 0 && n%2 == 0 {
		errs = append(errs, fmt.Errorf("worker: LockURLs (%s) names %d masters; a majority needs an odd number, 3 or 5", lockURLsVariable, n))
	}
	for i, url := range o.LockURLs {
		if err := o.Redis.At(url).Validate(); err != nil {
			errs = append(errs, fmt.Errorf("worker: LockURLs (%s), master %d: %w", lockURLsVariable, i+1, err))
		}
	}
	return errors.Join(errs...)
}
