package locking

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestRenewer_uses_its_spare_client_for_a_while_after_a_connection_has_failed(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		first  error // This is the result of the first renewal.
		after  time.Duration
		second error // Each client gives this result for the second renewal.
		want   []string
	}{
		"no failure":              {want: []string{"client"}},
		"an error reply":          {first: wrap("fake", replyError("LOADING Redis is loading")), want: []string{"client"}},
		"a failed connection":     {first: errOutage, want: []string{"spare"}},
		"a failure long ago":      {first: errOutage, after: spareFor, want: []string{"client"}},
		"the spare fails too":     {first: errOutage, second: errOutage, want: []string{"spare"}},
		"the spare finds no lock": {first: errOutage, second: errGone, want: []string{"spare", "client"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			main, spare := new(redis.Client), new(wrappedClient)
			r := renewer{client: main, spare: redisdial.NewPerServer(main, func(*redis.Client) redis.UniversalClient { return spare })}
			names := map[redis.UniversalClient]string{main: "client", spare: "spare"}
			renew := func(result error) (used []string) {
				wantErr(t, r.send(t.Context(), "key", time.Now().Add(opTimeout), func(_ context.Context, client redis.UniversalClient) error {
					used = append(used, names[client])
					return result
				}), result)
				return used
			}
			renew(test.first)
			pause(test.after)
			if got := renew(test.second); !slices.Equal(got, test.want) {
				t.Errorf("%s: the second renewal has used %v; want %v", name, got, test.want)
			}
		})
	}
}

// A request that outlasts its renewal on a dead connection would delay the next renewal.
func TestRenewal_has_the_deadline_of_its_caller_on_each_master(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 3)
	l := e.acquire()
	deadlines := make([]time.Time, len(e.masters))
	for i, m := range e.masters {
		m.client.AddHook(redistest.Hook(func(ctx context.Context, _ []redis.Cmder, _ redis.ProcessPipelineHook) error {
			deadlines[i], _ = ctx.Deadline()
			return context.DeadlineExceeded
		}))
	}
	want := time.Now().Add(opTimeout / 2)
	ctx, cancel := context.WithDeadline(t.Context(), want)
	defer cancel()
	wantErr(t, l.renew(ctx, DefaultTTL), ErrUnavailable)
	e.tasks.Wait()
	for i, got := range deadlines {
		if !got.Equal(want) {
			t.Errorf("master %d: got the deadline %v; want %v", i, got, want)
		}
	}
}
