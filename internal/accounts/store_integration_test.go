//go:build integration

package accounts

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
	"pgregory.net/rapid"

	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

var anyKey = key{id: "3fa9c1d2", host: "api.example.com", model: "large"}

func newRedisStore(client redis.UniversalClient) redisStore {
	space, _ := keys.NewSpace("temporal-redis:"+rand.Text(), "")
	return redisStore{client: client, space: space}
}

func onEachDeployment(t *testing.T, test func(*testing.T, redisStore)) {
	t.Parallel()
	for name, connect := range map[string]func(*testing.T) redis.UniversalClient{
		"server": func(t *testing.T) redis.UniversalClient { return redis.NewClient(redistest.Shared(t).Options()) },
		"cluster": func(t *testing.T) redis.UniversalClient {
			return redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{redistest.SharedCluster(t).Nodes()[0].Addr()}})
		},
		"embedded": func(t *testing.T) redis.UniversalClient {
			return redis.NewClient(&redis.Options{Addr: miniredis.RunT(t).Addr()})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client := connect(t)
			t.Cleanup(func() { _ = client.Close() })
			test(t, newRedisStore(client))
		})
	}
}

var must = testinfra.Must

func drawHead(t *rapid.T) head {
	tokens := float64(rapid.IntRange(0, 1500).Draw(t, "tokens"))
	return head{
		Priority: rapid.IntRange(1, 4).Draw(t, "priority"), Age: float64(rapid.IntRange(0, 3).Draw(t, "age")) * 100,
		Cost: cost{requests: 1, input: tokens, inputAndOutput: tokens + 100}, Length: 1, TTL: rapid.SampledFrom([]float64{1, 100}).Draw(t, "ttl"),
		IsReplacement: rapid.Bool().Draw(t, "successor"),
	}
}

func drawState(t *rapid.T) state {
	seconds := rapid.SampledFrom([]float64{0, 0, 0, 0.1, 50})
	s := newState(anyKey)
	s.Version, s.Taken = rapid.IntRange(0, 1).Draw(t, "version"), drawHead(t).Cost
	s.Pause, s.IntervalSeconds, s.Next = seconds.Draw(t, "pause"), seconds.Draw(t, "gap"), seconds.Draw(t, "next")
	s.Clock, s.Pace.Outcomes = seconds.Draw(t, "clock"), "..x"
	for i := range rapid.IntRange(0, 3).Draw(t, "buckets") {
		size := rapid.SampledFrom([]float64{2, 1000, 5000}).Draw(t, "size")
		s.setBucket(fmt.Sprint("bucket ", i), bucket{
			Unit: limitheader.Unit(rapid.IntRange(0, 3).Draw(t, "unit")), Limit: size, Size: size, Rate: rapid.SampledFrom([]float64{0, 0.01, 20}).Draw(t, "rate"),
			Left: size * float64(rapid.IntRange(0, 20).Draw(t, "left")) / 20, TTLSeconds: rapid.SampledFrom([]float64{0, 300}).Draw(t, "valid"),
		})
	}
	s.Lines, s.Retrying = make(map[string]head), make(map[string]retrying)
	for i := range rapid.SampledFrom([]int{0, 1, 3, maxListed, 2 * maxListed}).Draw(t, "processes") {
		process := rapid.SampledFrom([]string{fmt.Sprint("a", i), fmt.Sprint("z", i), "own"}).Draw(t, "process")
		s.Lines[process] = drawHead(t)
		s.Retrying[process] = retrying{Count: 1, Longest: seconds.Draw(t, "longest"), At: seconds.Draw(t, "at")}
	}
	return s
}

// rounded returns a state as JSON, with all numbers rounded to three decimals.
func rounded(s state) string {
	return regexp.MustCompile(`\d+(\.\d+)?(e-?\d+)?`).ReplaceAllStringFunc(string(encode(s)), func(text string) string {
		n, _ := strconv.ParseFloat(text, 64)
		// The odd offset keeps times in whole microseconds away from the boundaries of rounding.
		return fmt.Sprint(math.Round(n*1000+0.1234567) / 1000)
	})
}

func TestLua_script_matches_the_Go_model_of_an_account(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, store redisStore) {
		ctx := t.Context()
		rapid.Check(t, func(t *rapid.T) {
			want, h := drawState(t), drawHead(t)
			now, err := store.client.Time(ctx).Result()
			must(t, err)
			// A state that was stored in the future simulates a clock that was set back.
			storedAt := now.Add(rapid.SampledFrom([]time.Duration{time.Hour, -5 * time.Second}).Draw(t, "age"))
			must(t, store.client.Set(ctx, store.space.Account(anyKey.id), fmt.Sprintf("%d %s", storedAt.UnixMicro(), encode(want)), 0).Err())

			operation := func() (bool, snapshot, error) { return store.take(ctx, anyKey, "own", h) }
			model := func(s *state) bool { return s.take("own", h) }
			switch rapid.SampledFrom([]string{"take", "swap", "take", "retry"}).Draw(t, "operation") {
			case "retry":
				all := retrying{Count: 2, Longest: 7}
				operation = func() (bool, snapshot, error) {
					reply, err := store.retry(ctx, anyKey, "own", all)
					return true, reply, err
				}
				model = func(s *state) bool { return retry(s, "own", all) }
			case "swap":
				next := drawState(t)
				operation = func() (bool, snapshot, error) { return store.swap(ctx, anyKey, next) }
				model = func(s *state) bool { return swap(s, next) }
			}
			isDone, got, err := operation()
			must(t, err)
			at, _, _ := strings.Cut(store.client.Get(ctx, store.space.Account(anyKey.id)).Val(), " ")
			micros, err := strconv.ParseInt(at, 10, 64)
			must(t, err)
			want.advance(time.UnixMicro(micros).Sub(storedAt))
			if wantDone, _ := operate(&want, model); isDone != wantDone || rounded(got.state) != rounded(want) {
				t.Fatalf("got  %v %s\nwant %v %s", isDone, rounded(got.state), wantDone, rounded(want))
			}
		})
	})
}

func TestKeys_expire(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, store redisStore) {
		_, _, err := store.take(t.Context(), anyKey, "own", head{})
		must(t, err)
		for _, name := range []string{store.space.Account(anyKey.id), store.space.Accounts()} {
			if ttl := store.client.PTTL(t.Context(), name).Val(); ttl <= 0 || ttl > idleTTL {
				t.Errorf("%s has a TTL of %v; want at most %v", name, ttl, idleTTL)
			}
		}
	})
}

// crowd pauses an account, and then gives each of 30 processes three requests in line and two requests that back off.
func crowd(t *testing.T, store redisStore) state {
	paused := newState(anyKey)
	paused.Pause = 240
	_, reply, err := store.swap(t.Context(), anyKey, paused)
	must(t, err)
	for i := range 30 {
		_, err = store.retry(t.Context(), anyKey, fmt.Sprint(i), retrying{Count: 2, Longest: 60})
		must(t, err)
		_, reply, err = store.take(t.Context(), anyKey, fmt.Sprint(i), head{Age: float64(i), Cost: cost{requests: 1}, Length: 3, TTL: 100})
		must(t, err)
	}
	return reply.state
}

func TestWaiters_of_a_large_fleet_are_counted_outside_the_state_until_they_expire(t *testing.T) {
	t.Parallel()
	server, now := miniredis.RunT(t), time.Now() // The test uses miniredis, because it has to set the server's clock.
	server.SetTime(now)
	store := newRedisStore(redis.NewClient(&redis.Options{Addr: server.Addr()}))
	defer store.client.Close()
	wantWaiters := func(want int) {
		t.Helper()
		if all, err := NewAdmin(store.client, store.space).List(t.Context(), 1); len(all) != 1 || all[0].Waiters != want {
			t.Errorf("got %+v, %v; want %d waiters", all, err, want)
		}
	}
	if s := crowd(t, store); len(s.Lines) != maxListed || len(s.Retrying) != maxListed || s.unlisted != 30-maxListed {
		t.Errorf("got %+v; want %d listed processes", s, maxListed)
	}
	wantWaiters(30 * 5)

	_, reply, err := store.take(t.Context(), anyKey, "0", head{Age: 100, Length: 3, TTL: 100})
	if reply.state.omits("0") || reply.state.unlisted != 30-maxListed {
		t.Errorf("got %+v, %v; want the oldest line listed in place of another", reply.state, err)
	}
	wantWaiters(30 * 5)

	server.SetTime(now.Add(4 * time.Second))
	wantWaiters(maxListed * 3)
	server.FastForward(4 * time.Second)
	if got := server.Keys(); len(got) != 2 {
		t.Errorf("got the keys %v; want only the account and the index", got)
	}
}

func TestAccount_with_a_window_is_kept_until_its_reset(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, store redisStore) {
		s := newState(anyKey)
		s.setBucket("requests", bucket{Kind: window, Size: 60, ResetAt: hour})
		_, _, err := store.swap(t.Context(), anyKey, s)
		must(t, err)
		_, _, err = store.take(t.Context(), key{id: "other"}, "own", head{})
		must(t, err)
		for _, name := range []string{store.space.Account(anyKey.id), store.space.Accounts()} {
			if ttl := store.client.PTTL(t.Context(), name).Val(); ttl < 58*time.Minute || ttl > time.Hour {
				t.Errorf("%s has a TTL of %v; want an hour", name, ttl)
			}
		}
	})
}

func TestAdmin_lists_an_account_of_version_0_6(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, store redisStore) {
		const stored = `{"host":"api.example.com","model":"large","version":3,"taken":[3,9,0,9],"pause":240,"status":429,"pauses":1,` +
			`"in_a_row":1,"gap":0.2,"next":0,"buckets":{"tokens":{"unit":3,"limit":60,"size":60,"rate":1,"left":0,"valid":300}}}`
		ctx, now := t.Context(), time.Now()
		must(t, store.client.Set(ctx, store.space.Account("old"), fmt.Sprint(now.UnixMicro(), " ", stored), idleTTL).Err())
		must(t, store.client.ZAdd(ctx, store.space.Accounts(), redis.Z{Score: float64(now.Add(idleTTL).UnixMilli()), Member: "old"}).Err())
		all, err := NewAdmin(store.client, store.space).List(ctx, 10)
		if len(all) != 1 || all[0].Rejection != 429 || all[0].Buckets[0].PerMinute != 60 {
			t.Errorf("got %+v, %v; want the paused account", all, err)
		}
	})
}

func TestDamagedValue_counts_as_a_new_account(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, store redisStore) {
		ctx, name := t.Context(), store.space.Account(anyKey.id)
		for _, damage := range [][]any{
			{"set", name, "nonsense"}, {"set", name, "1 {"}, {"set", name, `1 {"pause":"long"}`}, {"set", name, "x {}"}, {"rpush", name, "a list"},
		} {
			must(t, store.client.Del(ctx, name).Err())
			must(t, store.client.Do(ctx, damage...).Err())
			if isGranted, got, err := store.take(ctx, anyKey, "own", head{Cost: cost{requests: 1}}); !isGranted || got.state.Taken[requests] != 1 {
				t.Errorf("after %v: got %v, %+v, %v; want a grant", damage, isGranted, got.state, err)
			}
		}
	})
}

// rejectOnce sends requests through a process until ctx is done. The provider rejects the first request, and asks for a
// wait of four minutes.
func rejectOnce(ctx context.Context, p *process) (done <-chan struct{}) {
	replies := make(chan reply, 1)
	replies <- status(429, "Retry-After: 240", "x-ratelimit-limit-tokens: 60", "x-ratelimit-remaining-tokens: 0")
	transport := Transport{Base: roundTripper(func(*http.Request) (*http.Response, error) {
		select {
		case r := <-replies:
			return r.response(), nil
		default:
			return status(200).response(), nil
		}
	})}
	r := request(p.activity(ctx, normal), "SECRET prompt", 1)
	r.Header.Set("X-Api-Key", "SECRET key")
	r.URL.RawQuery = "key=SECRET"
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if response, err := transport.RoundTrip(r); err == nil {
			_ = response.Body.Close()
		}
	}()
	return ended
}

func awaitWaiter(t *testing.T, admin *Admin) (listed Status) {
	t.Helper()
	testinfra.Eventually(t, "a request waits", func() bool {
		all, err := admin.List(t.Context(), 10)
		must(t, err)
		if len(all) == 1 {
			listed = all[0]
		}
		return listed.Waiters == 1 && listed.Rejection != 0
	})
	return listed
}

// Promise: no-credential-stored
func TestAdmin_lists_finds_and_resumes_a_paused_account(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, store redisStore) {
		admin := NewAdmin(store.client, store.space)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		done := rejectOnce(ctx, newProcess(t, store))

		got := awaitWaiter(t, admin)
		hasBucket := len(got.Buckets) == 1 && got.Buckets[0].Name == "tokens" && got.Buckets[0].Size == 60 && got.Buckets[0].PerMinute == 60
		if got.Name != "api.example.com large "+got.ID[:6] || got.Cause != "paused after a 429" || !hasBucket ||
			time.Until(got.PausedUntil) < 3*time.Minute || got.DrainsAt.Before(got.PausedUntil) {
			t.Errorf("got %+v", got)
		}
		if value := store.client.Get(ctx, store.space.Account(got.ID)).Val(); value == "" || strings.Contains(value, "SECRET") {
			t.Errorf("Redis has %q; want a value without secrets", value)
		}
		for name, want := range map[string]int{got.Name: 1, "large": 1, got.ID[:6]: 1, got.ID[:2]: 0, "api.example.com small": 0, "": 0} {
			if found, err := admin.Find(ctx, name); len(found) != want {
				t.Errorf("%q: got %v, %v; want %d", name, found, err, want)
			}
		}

		if found, err := admin.Resume(ctx, got.ID); !found {
			t.Errorf("got %v, %v; want the account", found, err)
		}
		// If Redis is slower than takeTimeout at that moment, the process merges its own copy of the pause back.
		testinfra.EventuallyContext(ctx, t, "the request is sent", func() bool {
			select {
			case <-done:
				return true
			case <-time.After(5 * time.Second):
				_, _ = admin.Resume(ctx, got.ID)
				return false
			}
		})
		if ctx.Err() != nil {
			t.Error("the request still waited a minute later")
		}
	})
}

func TestDocumented_ACL_users_can_share_list_and_resume_accounts(t *testing.T) {
	t.Parallel()
	page, err := redistest.ReadACL("../../docs/acl.md")
	must(t, err)
	rulesOf := func(user string) []string {
		return strings.Fields(regexp.MustCompile(`user ` + user + ` on >SECRET (.*)`).FindStringSubmatch(string(page))[1])
	}
	var users []redistest.Option
	for user, rules := range map[string][]string{
		"worker": rulesOf("worker"), "viewer": rulesOf("viewer"), "oncall": rulesOf("oncall"),
		"least": strings.Fields("~temporal-redis:* +eval +evalsha +time +get +set"),
	} {
		users = append(users, redistest.WithUser(user, append([]string{"on", ">secret"}, rules...)...))
	}
	server := redistest.Start(t, users...)
	store := newRedisStore(nil)
	as := func(user string) redisStore {
		options := server.Options()
		options.Username, options.Password = user, "secret"
		client := redis.NewClient(options)
		t.Cleanup(func() { _ = client.Close() })
		return redisStore{client: client, space: store.space}
	}

	done := rejectOnce(t.Context(), newProcess(t, as("worker")))
	listed := awaitWaiter(t, NewAdmin(as("viewer").client, store.space))
	if isGranted, got, err := as("least").take(t.Context(), key{id: listed.ID}, "other", head{}); isGranted || got.state.Pause == 0 {
		t.Errorf("got %v, %+v, %v; want the pause", isGranted, got.state, err)
	}
	_, err = NewAdmin(as("oncall").client, store.space).Resume(t.Context(), listed.ID)
	must(t, err)
	<-done
	if s := crowd(t, as("least")); len(s.Lines) != maxListed || s.Pause == 0 {
		t.Errorf("got %+v; want a bounded state, although the user may not write the overflow", s)
	}
}
