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

// Status describes an account. Its times are on Redis' clock.
type Status struct {
	// ID is a hash. Name has the host, the model and the beginning of that hash, as in WAITING events.
	ID    string `json:"id"`
	Name  string `json:"name"`
	Host  string `json:"host"`
	Model string `json:"model,omitempty"`
	Limit string `json:"limit,omitempty"` // one of several that the credential has
	// Buckets are sorted by name. There are none if the provider reports no limits.
	Buckets []Bucket `json:"buckets,omitempty"`
	// PausedUntil is the end of the pause after a rejection, the reset of a window that is used up, or zero. Rejection
	// is the HTTP status that caused the pause.
	PausedUntil time.Time `json:"paused_until,omitzero"`
	Rejection   int       `json:"rejection,omitempty"`
	// Pace is how many requests a minute may start while they start one by one, and otherwise 0.
	Pace float64 `json:"pace_per_minute,omitempty"`
	// Waiters is the number of requests that wait, in all processes. Cause is as in Forecast, and DrainsAt
	// estimates when the last of them is sent. Both are zero without waiters, unless the account lacks credit.
	Waiters  int       `json:"waiters"`
	Cause    string    `json:"cause,omitempty"`
	DrainsAt time.Time `json:"drains_at,omitzero"`
}

// Bucket is one of an account's limits.
type Bucket struct {
	Name      string    `json:"name"` // such as "requests" or "input tokens"
	Left      int64     `json:"left"`
	Size      int64     `json:"size"`
	PerMinute float64   `json:"per_minute"`         // its refill; 0 for a window
	ResetsAt  time.Time `json:"resets_at,omitzero"` // of a window
}

// List returns the accounts that were used last, at most that many, sorted by name. It only reads. Errors wrap
// rediserr.ErrUnavailable or rediserr.ErrDenied.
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

// Find returns the accounts that an operator may mean by a name: each of its words is the account's host, its model,
// its limit, or at least six characters from the beginning of its id.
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

// Resume ends the pause of an account and forgets its limits. All workers notice within 2 s, and start one by one
// until the provider has responded. It reports whether there was such an account.
func (a *Admin) Resume(ctx context.Context, id string) (found bool, _ error) {
	deleted, err := a.client.Del(ctx, a.space.Account(id)).Result()
	return deleted > 0, wrap("resume", err)
}

// read returns the readable states of some accounts, by id.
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

// addOverflows adds the unlisted processes to the states that have waiters, in one round trip.
func (a *Admin) addOverflows(ctx context.Context, states map[string]*state, now time.Time) {
	pipe := a.client.Pipeline()
	lines, retries := make(map[string]overflow), make(map[string]overflow)
	for id, s := range states {
		if len(s.Lines)+len(s.Retrying) > 0 {
			lines[id] = queryOverflow(ctx, pipe, a.space.AccountLines(id), now)
			retries[id] = queryOverflow(ctx, pipe, a.space.AccountRetries(id), now)
		}
	}
	_, _ = pipe.Exec(ctx) // a count that is too low helps an operator more than an error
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
		var all cost // as if each request cost as much as the first of its line
		var longestWait float64
		for _, h := range s.Lines {
			all = all.plus(s.chargeFor(h.Cost), float64(h.Length))
			longestWait = max(longestWait, h.waited())
		}
		seconds, cause := s.delay(head{Priority: maxUrgentPriority + 1}, all)
		if s.Buckets[cause].Unit == output { // it has no estimates, so the last request is assumed to wait as long as the first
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
