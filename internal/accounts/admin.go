package accounts

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
)

// Admin shows accounts to operators, and resumes them. It is safe for concurrent use.
type Admin struct {
	client redis.UniversalClient
	space  keys.Space
}

// NewAdmin returns the Admin of a namespace. It does no I/O.
func NewAdmin(client redis.UniversalClient, space keys.Space) *Admin {
	return &Admin{client: client, space: space}
}

// Status is what operators see of one account: its limits, whether it is paused or throttled, and how many requests
// wait. Its times come from Redis' clock.
type Status struct {
	// ID is the hash that identifies the account. Name consists of the host, the model, the quota if there is one, and
	// the beginning of ID. An activity's WAITING status event shows the same name.
	ID    string `json:"id"`
	Name  string `json:"name"`
	Host  string `json:"host"`
	Model string `json:"model,omitempty"`
	// Limit names the group of rate limits that the account tracks, such as GitHub's "core" or "search". It is empty
	// unless the API has several such groups for one credential.
	Limit string `json:"limit,omitempty"`
	// Buckets are the account's limits, sorted by name. There are none if the provider reports no limits.
	Buckets []Bucket `json:"buckets,omitempty"`
	// PausedUntil is the end of a pause after a rejection, or the reset of a used-up window. It is zero if the account
	// has neither. Rejection is the HTTP status that caused the pause.
	PausedUntil time.Time `json:"paused_until,omitzero"`
	Rejection   int       `json:"rejection,omitempty"`
	// Pace is the number of requests that may start in a minute while the account is throttled, and otherwise 0.
	Pace float64 `json:"pace_per_minute,omitempty"`
	// Waiters is the number of waiting requests in all processes. Cause says why they wait, such as "output tokens",
	// and DrainsAt estimates when the last of them is sent. Without waiters, DrainsAt is zero, and Cause is set only if
	// the account is out of credit.
	Waiters  int       `json:"waiters"`
	Cause    string    `json:"cause,omitempty"`
	DrainsAt time.Time `json:"drains_at,omitzero"`
}

// Bucket is one of an account's limits.
type Bucket struct {
	Name      string    `json:"name"` // Name is a text such as "requests" or "input tokens".
	Left      int64     `json:"left"`
	Size      int64     `json:"size"`
	PerMinute float64   `json:"per_minute"`         // PerMinute is the refill rate. It is 0 for a fixed window.
	ResetsAt  time.Time `json:"resets_at,omitzero"` // ResetsAt is set only for a fixed window.
}

// List returns the accounts that expire last, sorted by name. The argument most is the maximum number of accounts.
// List changes nothing in Redis. Its errors wrap rediserr.ErrUnavailable or rediserr.ErrDenied.
func (a *Admin) List(ctx context.Context, most int) ([]Status, error) {
	now, err := a.client.Time(ctx).Result()
	if err != nil {
		return nil, wrap("list", err)
	}
	unexpired := &redis.ZRangeBy{Min: strconv.FormatInt(now.UnixMilli(), 10), Max: "+inf", Count: int64(most)}
	ids, err := a.client.ZRevRangeByScore(ctx, a.space.Accounts(), unexpired).Result()
	if err != nil {
		return nil, wrap("list", err)
	}

	var all []Status
	for some := range slices.Chunk(ids, 500) {
		states, err := a.read(ctx, some, now)
		if err != nil {
			return nil, wrap("list", err)
		}
		a.addOverflows(ctx, states, now)
		for id, s := range states {
			all = append(all, statusOf(id, s, now))
		}
	}
	slices.SortFunc(all, func(x, y Status) int { return cmp.Compare(x.Name, y.Name) })
	return all, nil
}

// Find returns the accounts that match a name which an operator has typed. Each word of the name has to be the
// account's host, model or quota, or at least the first six characters of the account's id.
func (a *Admin) Find(ctx context.Context, name string) ([]Status, error) {
	const all = -1
	words := strings.Fields(name)
	if len(words) == 0 {
		return nil, nil
	}
	listed, err := a.List(ctx, all)
	return slices.DeleteFunc(listed, func(s Status) bool {
		return slices.ContainsFunc(words, func(word string) bool { return !s.isCalled(word) })
	}), err
}

func (s Status) isCalled(word string) bool {
	return word == s.Host || word == s.Model || word == s.Limit || (len(word) >= shownIDLength && strings.HasPrefix(s.ID, word))
}

// Resume ends the pause of an account by deleting its state in Redis, including the stored rate limits. All workers
// notice within 2 s, and then start requests one by one until the provider has responded. Resume reports whether the
// account existed.
func (a *Admin) Resume(ctx context.Context, id string) (found bool, _ error) {
	deleted, err := a.client.Del(ctx, a.space.Account(id)).Result()
	return deleted > 0, wrap("resume", err)
}

// read loads the states of accounts from Redis, and returns them by id. It leaves out missing and damaged states.
func (a *Admin) read(ctx context.Context, ids []string, now time.Time) (map[string]*state, error) {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = a.space.Account(id)
	}
	values, err := a.client.MGet(ctx, names...).Result()
	states := make(map[string]*state)
	for i, value := range values {
		text, _ := value.(string)
		if s, isReadable := decodeStored(text, now); isReadable {
			states[ids[i]] = &s
		}
	}
	return states, err
}

// addOverflows adds to each state the waiting processes that Redis stores separately, because state.Lines or
// state.Retrying was full (see overflow.go). It needs one round trip for all states.
func (a *Admin) addOverflows(ctx context.Context, states map[string]*state, now time.Time) {
	pipe := a.client.Pipeline()
	lines, retries := make(map[string]overflow), make(map[string]overflow)
	for id, s := range states {
		if len(s.Lines)+len(s.Retrying) > 0 {
			lines[id] = queryOverflow(ctx, pipe, a.space.AccountLines(id), now)
			retries[id] = queryOverflow(ctx, pipe, a.space.AccountRetries(id), now)
		}
	}
	// Errors are ignored, because a count of waiters that is too low helps an operator more than a failed listing.
	_, _ = pipe.Exec(ctx)
	for id := range lines {
		lines[id].addToLines(states[id])
		retries[id].addToRetrying(states[id])
	}
}

func statusOf(id string, s *state, now time.Time) Status {
	k := key{id: id, host: printable(s.Host), model: printable(s.Model), limit: printable(s.Limit)}
	status := Status{ID: id, Name: k.String(), Host: k.host, Model: k.model, Limit: k.limit, Waiters: s.waiting(), Cause: s.lackOfCredit()}
	for _, name := range slices.Sorted(maps.Keys(s.Buckets)) {
		b := s.Buckets[name]
		shown := Bucket{Name: name, Left: int64(b.Left), Size: int64(b.Size), PerMinute: 60 * b.Rate}
		switch {
		case b.Kind != window:
		case b.ResetAt > s.Clock:
			shown.ResetsAt = now.Add(durationOf(b.ResetAt - s.Clock)).Round(time.Second)
		default:
			shown.Left = shown.Size
		}
		status.Buckets = append(status.Buckets, shown)
	}
	if s.Pause > 0 {
		status.Rejection = s.Status
	}
	if stopped := max(s.Pause, s.usedUp(cost{requests: 1})); stopped > 0 {
		status.PausedUntil = now.Add(durationOf(stopped))
	}
	if s.IntervalSeconds > 0 {
		status.Pace = 60 / s.IntervalSeconds
	}
	if status.Waiters > 0 {
		// all estimates the total cost of all waiting requests. Redis stores only the cost of each process's first
		// request, so the other requests of that process are assumed to cost the same.
		var all cost
		var longestWait float64
		for _, h := range s.Lines {
			all = all.plus(s.chargeFor(h.Cost), float64(h.Length))
			longestWait = max(longestWait, h.waited())
		}
		seconds, cause := s.delay(head{Priority: maxUrgentPriority + 1}, all)
		if s.Buckets[cause].Unit == output {
			// The requests wait for a limit on output tokens, but their estimated costs include no output, so seconds
			// is too low. Assume that the last request will wait as long as the oldest request has waited so far.
			seconds = max(seconds, longestWait)
		}
		status.Cause, status.DrainsAt = cause, now.Add(durationOf(seconds))
	}
	for _, r := range s.validRetrying() {
		status.Waiters += r.Count
		status.Cause = cmp.Or(status.Cause, "retrying after a rejection")
		if last := now.Add(durationOf(r.At + r.Longest - s.Clock)); last.After(status.DrainsAt) {
			status.DrainsAt = last
		}
	}
	return status
}
