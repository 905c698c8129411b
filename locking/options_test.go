package locking

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
)

func TestOptions_errors_name_the_field_and_the_remedy(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		opts Options
		want []string
	}{
		"short TTL":    {Options{TTL: 500 * time.Millisecond}, []string{"Options.TTL is 500ms; use at least 1s"}},
		"negative TTL": {Options{TTL: -time.Second}, []string{"Options.TTL"}},
		"late renewal": {
			Options{RenewEvery: 16 * time.Second},
			[]string{"Options.RenewEvery is 16s; use at least 10ms and at most half of TTL (15s)"},
		},
		"many renewals":    {Options{RenewEvery: 1}, []string{"Options.RenewEvery is 1ns; use at least 10ms"}},
		"negative wait":    {Options{Wait: -1}, []string{"Options.Wait"}},
		"no namespace":     {Options{}, []string{"Options.Namespace is empty", `"temporal-redis:default"`, "REDIS_NAMESPACE"}},
		"bad namespace":    {Options{Namespace: "a{b"}, []string{"Options.Namespace"}},
		"long holder":      {Options{Holder: strings.Repeat("a", maxHolder+1)}, []string{"Options.Holder"}},
		"binary holder":    {Options{Holder: "caf\xe9"}, []string{"Options.Holder"}},
		"short quarantine": {Options{Quarantine: DefaultTTL - time.Second}, []string{"Options.Quarantine is 29s; use at least TTL"}},
		"several at once":  {Options{TTL: 1, Wait: -1, Namespace: "*"}, []string{"Options.TTL", "Options.Wait", "Options.Namespace"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := newManager(newFake(), systemClock, test.opts)
			wantErr(t, err, ErrInvalidOptions)
			for _, want := range test.want {
				wantText(t, err, want)
			}
		})
	}
	_, err := New(nil, Options{})
	wantErr(t, err, ErrInvalidOptions)
}

func TestOptions_have_the_documented_defaults(t *testing.T) {
	t.Parallel()
	o := Options{}.withDefaults()
	if o.TTL != 30*time.Second || o.RenewEvery != 10*time.Second || o.Wait != 10*time.Second {
		t.Fatalf("got %+v; want a TTL of 30s, and renewals and a wait of 10s", o)
	}
	if !strings.HasSuffix(o.Holder, fmt.Sprint("/", os.Getpid())) {
		t.Errorf("got the holder %q; want the host name and the process id", o.Holder)
	}
	if every := o.renewalInterval(6 * time.Second); every != 2*time.Second {
		t.Fatalf("got a renewal every %v for a TTL of 6s; want 2s", every)
	}
}

func TestNewQuorum_rejects_clients_that_cannot_form_a_majority(t *testing.T) {
	t.Parallel()
	a, b := dial(t, miniredis.RunT(t).Addr()), dial(t, miniredis.RunT(t).Addr())
	ring := redis.NewRing(&redis.RingOptions{})
	t.Cleanup(func() { _ = ring.Close() })
	for want, clients := range map[string][]redis.UniversalClient{
		"0 clients given":              nil,
		"2 clients given":              {a, b},
		"clients 1 and 3 are the same": {a, b, a},
		"the client is a redis.Ring":   {ring},
	} {
		_, err := NewQuorum(clients, quiet(Options{}))
		wantErr(t, err, ErrInvalidOptions)
		wantText(t, err, want)
	}
}

func TestRenewEvery_may_be_half_of_the_TTL(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, _ *Manager) {
		acquire(t, fake.manager(t, Options{TTL: time.Minute, RenewEvery: 30 * time.Second}), "r")
		pause(61 * time.Second)
		if got := fake.count("renew"); got != 2 {
			t.Errorf("got %d renewals in a minute; want 2", got)
		}
	})
}
