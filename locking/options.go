package locking

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/keys"
)

// DefaultWait is the default of Options.Wait.
const DefaultWait = 10 * time.Second

// Options configure a [Manager]. Only Namespace is required.
type Options struct {
	// Namespace is the prefix of every key. Managers share their locks only if they have the same one. The plugin's workers
	// use the value of REDIS_NAMESPACE, and by default "temporal-redis:<Temporal namespace>". It is required. Versions
	// before 1.1.0 used "temporal-redis" if it was empty.
	Namespace string
	// TTL is how long Redis keeps a lock that its holder does not renew, in whole milliseconds
	// and at least 1 s. Defaults to 30 s.
	TTL time.Duration
	// RenewEvery is the interval of renewals, at least 10 ms and at most half of TTL. Defaults to
	// a third of TTL (10 s).
	RenewEvery time.Duration
	// Wait is how long Acquire waits for a held resource, unless WithWait sets another time.
	// Defaults to 10 s, counted from the end of a Quarantine if there is one.
	Wait time.Duration
	// Quarantine is how long a restarted master grants no locks, because it may have lost leases. Set it to at
	// least the longest TTL that any process uses. A negative value disables it, and a restart can then lead to two
	// holders. Defaults to TTL with several masters. With one master, the default applies only if the Manager has used it
	// before the restart, and only without an append-only file. It is RenewEvery plus 3 s, by when the holders have noticed.
	Quarantine time.Duration
	// Holder names this process in Manager.List: up to 256 bytes, no secrets. Defaults to the host name and the
	// process id.
	Holder string
	// Logger receives a record for each lost lease, without the resource's name, and for each
	// master in quarantine. Defaults to slog.Default().
	Logger *slog.Logger
	// Registerer registers the metrics. Defaults to prometheus.DefaultRegisterer.
	Registerer prometheus.Registerer
	// TracerProvider creates a span for each Acquire and Release. Defaults to
	// otel.GetTracerProvider().
	TracerProvider trace.TracerProvider
}

func (o Options) withDefaults() Options {
	o.TTL = cmp.Or(o.TTL, DefaultTTL)
	o.RenewEvery = cmp.Or(o.RenewEvery, o.TTL/renewalsPerTTL)
	o.Wait = cmp.Or(o.Wait, DefaultWait)
	if o.Holder == "" {
		o.Holder = defaultHolder()
	}
	if o.TTL >= MinTTL { // leave a TTL that is too short unchanged, so that the error of validate quotes it exactly
		o.TTL = o.TTL.Truncate(time.Millisecond)
	}
	return o
}

// Validate returns an error that names everything that is wrong with o. It wraps [ErrInvalidOptions]. It does no I/O.
func (o Options) Validate() error { return o.withDefaults().validate() }

func (o Options) validate() error {
	var errs []error
	bad := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("%w: "+format, append([]any{ErrInvalidOptions}, args...)...))
	}
	if o.Namespace == "" {
		bad(`Options.Namespace is empty; to share locks with the plugin's workers, use their key prefix: ` +
			`"temporal-redis:default" for Temporal's namespace "default", or their REDIS_NAMESPACE. ` +
			`To share them with processes before version 1.1.0 that set none, use "temporal-redis"`)
	}
	if _, err := keys.NewSpace(o.Namespace, ""); err != nil {
		errs = append(errs, fmt.Errorf("%w: Options.Namespace: %w", ErrInvalidOptions, err))
	}
	if o.TTL < MinTTL {
		bad("Options.TTL is %s; use at least %s", o.TTL, MinTTL)
	}
	if o.TTL >= MinTTL && (o.RenewEvery < MinRenewEvery || o.RenewEvery > o.TTL/2) {
		bad("Options.RenewEvery is %s; use at least %s and at most half of TTL (%s)", o.RenewEvery, MinRenewEvery, o.TTL/2)
	}
	if len(o.Holder) > maxHolder || !utf8.ValidString(o.Holder) {
		bad("Options.Holder is %d bytes long; use up to %d bytes of UTF-8", len(o.Holder), maxHolder)
	}
	if o.Quarantine > 0 && o.Quarantine < o.TTL {
		bad("Options.Quarantine is %s; use at least TTL (%s), 0 for the default, or a negative value to disable it", o.Quarantine, o.TTL)
	}
	if o.Wait < 0 {
		bad("Options.Wait is %s; use a positive duration, or WithWait(0) to try once", o.Wait)
	}
	return errors.Join(errs...)
}

// quarantine returns the quarantine after each start of one of so many masters, or 0 if there is none.
func (o Options) quarantine(masters int) time.Duration {
	if o.Quarantine == 0 && masters > 1 {
		return o.TTL
	}
	return max(o.Quarantine, 0)
}

// renewalInterval returns the interval of renewals of a lease with the given TTL.
func (o Options) renewalInterval(ttl time.Duration) time.Duration {
	if ttl == o.TTL {
		return o.RenewEvery
	}
	return min(o.RenewEvery, ttl/renewalsPerTTL)
}
