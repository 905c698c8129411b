package locking

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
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
			r := renewer{client: new(wrappedClient), spare: new(wrappedClient)}
			names := map[redis.UniversalClient]string{r.client: "client", r.spare: "spare"}
			renew := func(result error) (used []string) {
				wantErr(t, r.send(t.Context(), time.Now().Add(opTimeout), func(_ context.Context, client redis.UniversalClient) error {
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
