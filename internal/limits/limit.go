package limits

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	// Burst caps the tokens that an unused budget saves up: at most as many as it refills in this time.
	Burst = 10 * time.Second
	// MaxDelay caps a backoff and the debt of a budget, so that one bad number cannot stop a fleet for a day.
	MaxDelay = time.Hour
	// MaxConcurrency is the highest concurrency that an override may set. Package locking supports no more permits than that.
	MaxConcurrency = 10_000
)

// Kind separates limits of the same name. Its values are stored in Redis.
type Kind string

// The kinds.
const (
	Queue Kind = "queue" // the limit of a task queue
	Named Kind = "limit" // a limit of WithLimit
	Lock  Kind = "lock"  // a lock, which this package tracks only to count its waiters

	Account Kind = "account" // a provider's account, which is listed with the limits; package accounts keeps it
)

// ID names a limit.
type ID struct {
	Kind Kind
	Name string
}

// String returns the id as it is stored in Redis, "<kind>:<name>".
func (id ID) String() string { return string(id.Kind) + ":" + id.Name }

// ParseID is the inverse of ID.String.
func ParseID(stored string) ID {
	kind, name, _ := strings.Cut(stored, ":")
	return ID{Kind: Kind(kind), Name: name}
}

// Values are the concurrency and the token budget of a limit.
type Values struct {
	Concurrency     int `json:"concurrency,omitempty"`
	TokensPerMinute int `json:"tokens,omitempty"` // 0: no budget
}

// Reason says why a limit lets nothing start. Its values are metric labels.
type Reason string

// The reasons.
const (
	Open        Reason = ""            // activities may start
	Budget      Reason = "budget"      // the token budget is in debt
	Backoff     Reason = "backoff"     // an activity has called Backoff
	Paused      Reason = "operator"    // an operator has paused the limit
	Unavailable Reason = "unavailable" // Redis has not responded for a second, or not yet
)

// State has the current values of a limit, and says whether activities may start under it.
type State struct {
	// Values are the numbers in the workers' code, with an operator's overrides applied.
	Values
	// Highest is the highest permit that a holder may have, for locking.WithHighestPlace. It is at least Concurrency.
	Highest int
	// Reason is why nothing may start: a pause, a backoff or the budget's debt, whichever ends last. It is Open if none
	// applies.
	Reason Reason
	// NotBefore is when the Reason ends, on this machine's clock. It is zero if the limit is Open, and if the end is
	// unknown: Unavailable, or Paused until a reset. A refund or a reset can end the wait sooner.
	NotBefore time.Time
	// Debt is the number of tokens by which the budget is overdrawn, or 0.
	Debt int
	// Paced is true while workers should pull no more tasks, because the tasks already pulled are expected to use up
	// the token budget. See View.Expect.
	Paced bool
	// Changed is closed when Concurrency, Highest, Reason or Paced may have changed, also by the passing of time.
	Changed <-chan struct{}

	// census is set if a permit request made with this state may lower Highest for later requests; see View.NoteGrant.
	census *census
}

// Why describes for people why an activity waits for the limit, as in "waiting for limit anthropic (5 of 5 in use)".
func (s State) Why() string {
	left := max(time.Until(s.NotBefore).Round(time.Second), time.Second)
	switch {
	case s.Reason == Open:
		return fmt.Sprintf("%d of %d in use", s.Concurrency, s.Concurrency)
	case s.Reason == Budget:
		return fmt.Sprintf("token budget used up for %s", left)
	case s.Reason == Backoff:
		return fmt.Sprintf("backing off for %s", left)
	case s.Reason == Paused && s.NotBefore.IsZero():
		return "paused by an operator"
	case s.Reason == Paused:
		return fmt.Sprintf("paused by an operator for %s", left)
	}
	return "Redis unavailable"
}

// wrap classifies an error of Redis. A timeout counts as an outage.
func wrap(op string, err error) error {
	return rediserr.Wrap(context.Background(), "limits: "+op, "limits", err)
}
