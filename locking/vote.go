package locking

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// vote is what a master reports about its last grant of a lock.
type vote struct {
	fence    uint64
	previous string    // the lock that was granted before, and the fencing token that was issued for it; "" if unknown
	taken    []int     // the other permits that are taken, if the request counted them
	process  *process  // the Redis process that granted the lock
	sent     time.Time // when the request was sent
}

// isNextAfter reports whether the master has granted nothing between its earlier vote and v. value and fence are the stored
// value and the fencing token of the earlier lock. If a request for that lock arrived only after another holder had come
// and gone, the master issued a higher fencing token for it.
func (v *vote) isNextAfter(earlier *vote, value string, fence uint64) bool {
	forgotNothing := v.process.id != "" && v.process.id == earlier.process.id
	issuedText, isOfLock := strings.CutPrefix(v.previous, value)
	issued, err := strconv.ParseFloat(issuedText, 64)
	return forgotNothing && isOfLock && err == nil && issued <= float64(fence)
}

// parseGrant returns the vote or the refusal in a reply of grant.lua.
func parseGrant(reply []string) (*vote, *refusal, error) {
	switch {
	case len(reply) >= 3 && reply[0] == "granted":
		fence, errFence := strconv.ParseFloat(reply[1], 64)
		taken, errTaken := parsePermits(reply[3:])
		return &vote{fence: uint64(min(fence, maxFence)), previous: reply[2], taken: taken}, nil, errors.Join(errFence, errTaken)
	case len(reply) >= 2 && reply[0] == "refused":
		free, err := parsePermits(reply[2:])
		refused := &refusal{free: free}
		refused.token, refused.holder = parseLock(reply[1])
		return nil, refused, err
	}
	return nil, nil, fmt.Errorf("unexpected reply with %d elements", len(reply))
}

func parsePermits(texts []string) (permits []int, _ error) {
	for _, text := range texts {
		permit, err := strconv.Atoi(text)
		if err != nil {
			return nil, err
		}
		permits = append(permits, permit)
	}
	return permits, nil
}
