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

// store keeps the states of accounts that all processes share. Each operation is one round trip, and returns the
// account's state after the operation.
type store interface {
	// take subtracts a request's cost from the account's limits if the request may be sent now. It does the same as
	// state.take, but atomically.
	take(ctx context.Context, k key, process string, h head) (isGranted bool, _ snapshot, _ error)
	// retry records how many requests of a process are backing off. It does not change the state's Version, so it
	// causes no concurrent swap to fail.
	retry(ctx context.Context, k key, process string, all retrying) (snapshot, error)
	// swap replaces the stored state with s, unless the stored Version differs from s.Version. If requests were granted
	// since s was read, their costs are subtracted from the buckets of s, so that they are not lost.
	swap(ctx context.Context, k key, s state) (isSwapped bool, _ snapshot, _ error)
}

// snapshot is the state of an account, together with the time at which that state was current.
type snapshot struct {
	state state
	at    time.Time // at is on this machine's clock.
}

// current returns a copy of the state that is advanced to the present, assuming that no request was granted meanwhile.
func (s snapshot) current() state {
	current := s.state.clone()
	current.advance(time.Since(s.at))
	return current
}

// redisStore implements store with the script account.lua.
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
	s.unlisted, _ = strconv.Atoi(reply[2]) // The script always returns a valid number here.
	return reply[0] == "1", snapshot{state: s, at: time.Now()}, nil
}

func encode(v any) []byte {
	text, _ := json.Marshal(v) // Encoding cannot fail, because the values have only strings and finite numbers.
	return text
}

func decode(text string) (s state, isReadable bool) {
	err := json.Unmarshal([]byte(text), &s)
	return s, err == nil && s.isUsable()
}

// decodeStored decodes the value of an account's key in Redis, and advances the state to the time now, which has to
// come from Redis' clock.
func decodeStored(value string, now time.Time) (s state, isReadable bool) {
	at, text, _ := strings.Cut(value, " ")
	micros, _ := strconv.ParseInt(at, 10, 64) // If the timestamp is damaged, the state counts as very old.
	s, isReadable = decode(text)
	s.advance(now.Sub(time.UnixMicro(micros)))
	return s, isReadable
}

// wrap adds the operation and the class of failure to an error from Redis. A timeout counts as an outage.
func wrap(operation string, err error) error {
	return rediserr.Wrap(context.Background(), "accounts: "+operation, "accounts", err)
}
