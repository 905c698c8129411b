package accounts

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
)

//go:embed account.lua
var accountSource string

var accountScript = redis.NewScript(accountSource)

// idleTTL is how long Redis and each process keep an account that nobody uses.
const idleTTL = 10 * time.Minute

// store keeps the states that all processes share. Each operation is one round trip, and returns the state after it.
type store interface {
	// take is state.take.
	take(ctx context.Context, k key, process string, h head) (isGranted bool, _ snapshot, _ error)
	// retry records the requests of a process that back off. It makes no swap fail.
	retry(ctx context.Context, k key, process string, all retrying) (snapshot, error)
	// swap replaces the state, unless its Version has changed. What requests have taken meanwhile stays taken.
	swap(ctx context.Context, k key, s state) (isSwapped bool, _ snapshot, _ error)
}

// snapshot is a state at one moment.
type snapshot struct {
	state state
	at    time.Time // on this machine's clock
}

// current returns the state as it is now, if only time has passed.
func (s snapshot) current() state {
	current := s.state.clone()
	current.advance(time.Since(s.at))
	return current
}

// redisStore is the store in Redis.
type redisStore struct {
	client redis.UniversalClient
	space  keys.Space
}

func (r redisStore) take(ctx context.Context, k key, process string, h head) (bool, snapshot, error) {
	return r.run(ctx, k, "take", process, h)
}

func (r redisStore) retry(ctx context.Context, k key, process string, all retrying) (snapshot, error) {
	_, reply, err := r.run(ctx, k, "retry", process, all)
	return reply, err
}

func (r redisStore) swap(ctx context.Context, k key, s state) (bool, snapshot, error) {
	return r.run(ctx, k, "swap", "", s)
}

func (r redisStore) run(ctx context.Context, k key, operation, process string, operand any) (isDone bool, _ snapshot, _ error) {
	names := []string{r.space.Account(k.id), r.space.Accounts(), r.space.AccountLines(k.id), r.space.AccountRetries(k.id)}
	args := []any{k.id, idleTTL.Milliseconds(), encode(newStoredState(k)), operation, process, encode(operand)}
	reply, err := accountScript.Run(ctx, r.client, names, args...).StringSlice()
	if err == nil && len(reply) != 3 {
		err = fmt.Errorf("an unknown reply of %d elements", len(reply))
	}
	if err != nil {
		return false, snapshot{}, wrap(operation, err)
	}
	s, isReadable := decode(reply[1])
	if !isReadable {
		return false, snapshot{}, wrap(operation, errors.New("the stored state is damaged; delete its key"))
	}
	s.unlisted, _ = strconv.Atoi(reply[2]) // the script has formatted it
	return reply[0] == "1", snapshot{state: s, at: time.Now()}, nil
}

func encode(v any) []byte {
	text, _ := json.Marshal(v) // strings and finite numbers can always be encoded
	return text
}

func decode(text string) (s state, isReadable bool) {
	err := json.Unmarshal([]byte(text), &s)
	return s, err == nil && s.isUsable()
}

// decodeStored returns the state of a stored value at a time on Redis' clock.
func decodeStored(value string, now time.Time) (s state, isReadable bool) {
	at, text, _ := strings.Cut(value, " ")
	micros, _ := strconv.ParseInt(at, 10, 64) // long ago if it is no number
	s, isReadable = decode(text)
	s.advance(now.Sub(time.UnixMicro(micros)))
	return s, isReadable
}

// wrap classifies an error of Redis. A request that has timed out counts as an outage.
func wrap(operation string, err error) error {
	return rediserr.Wrap(context.Background(), "accounts: "+operation, "accounts", err)
}
