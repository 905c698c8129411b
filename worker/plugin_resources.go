package worker

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/accounts"
	"github.com/compozy/temporal-redis/internal/httpgzip"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// This file has what the plugin offers to the program outside of workflows and activities.

// Store returns the plugin's config store for use outside of activities, for example to save the configs of a
// workflow before its start.
func (p *Plugin) Store(ctx context.Context) (*redisstate.Store, error) {
	return fromRuntime(ctx, p, func(rt *runtime) *redisstate.Store { return rt.store })
}

// Redis returns the plugin's client and the options of its keys and values (namespace,
// encryption, telemetry), for example for a cache of your own states.
//
//	client, options, err := plugin.Redis(ctx)
//	states, err := redisstate.NewCache(client, redisstate.CacheOptions[State]{Kind: "workflow", Load: load}, options)
//
// The plugin closes the client. Close what you created with it before you close the plugin.
func (p *Plugin) Redis(ctx context.Context) (redis.UniversalClient, redisstate.Options, error) {
	rt, err := p.openKeys(ctx)
	if err != nil {
		return nil, redisstate.Options{}, err
	}
	return rt.conns.configs.Client(), rt.options, nil
}

// Sessions returns the plugin's sessions. Inside an activity use activities.Session; elsewhere open the session of a
// run by its redisstate.ExecutionID.
func (p *Plugin) Sessions(ctx context.Context) (*redisstate.Sessions, error) {
	return fromRuntime(ctx, p, func(rt *runtime) *redisstate.Sessions { return rt.sessions })
}

// Counters returns the plugin's counters and gauges, which all processes of the namespace share. Register their
// Collector in one process to export them.
func (p *Plugin) Counters(ctx context.Context) (*redisstate.Counters, error) {
	return fromRuntime(ctx, p, func(rt *runtime) *redisstate.Counters { return rt.counters })
}

// Locks returns the plugin's lock manager. If a client of Temporal has the plugin, Acquire also frees a lock or
// permit that a closed workflow still holds through RunLocked or RunLimited.
func (p *Plugin) Locks(ctx context.Context) (*locking.Manager, error) {
	return fromRuntime(ctx, p, func(rt *runtime) *locking.Manager {
		rt.lockLocation.export()
		return rt.locks
	})
}

// Publisher returns the plugin's event publisher, for events of your own.
func (p *Plugin) Publisher(ctx context.Context) (*notifier.BackgroundPublisher, error) {
	return fromRuntime(ctx, p, func(rt *runtime) *notifier.BackgroundPublisher { return rt.publisher })
}

// Subscriber returns the plugin's subscriber. All its subscriptions share one connection.
//
// Its default status source is the plugin's Temporal client; see [notifier.WithStatusSource]. There is no default with
// [Options.WorkflowID] or [Options.DisableStatusSource], or unless all clients with the plugin have one server address
// and namespace.
func (p *Plugin) Subscriber(ctx context.Context) (*notifier.Hub, error) {
	return fromRuntime(ctx, p, func(rt *runtime) *notifier.Hub { return rt.hub })
}

// Inspect examines the Redis of Options.Redis; see [redisstate.Conn.Inspect]. It does not contact the lock masters
// of Options.LockURLs; use [Plugin.Conns] for those. Errors wrap redisstate.ErrUnavailable, redisstate.ErrDenied or
// redisstate.ErrUnsuitable.
func (p *Plugin) Inspect(ctx context.Context) (redisstate.Report, error) {
	rt, err := p.open(ctx)
	if err != nil {
		return redisstate.Report{}, err
	}
	return rt.conns.configs.Inspect(ctx)
}

// Conns returns the plugin's connections, for tools that inspect the servers: one to the Redis of the configs and
// one to each lock master of Options.LockURLs. Do not close them.
func (p *Plugin) Conns(ctx context.Context) (configs *redisstate.Conn, lockMasters []*redisstate.Conn, err error) {
	rt, err := p.open(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, master := range rt.conns.lockMasters {
		lockMasters = append(lockMasters, master.Conn)
	}
	return rt.conns.configs.Conn, lockMasters, nil
}

// Check returns nil if the Redis of Options.Redis responds. It does not contact the lock masters of
// Options.LockURLs; use [Plugin.Conns] for those. Errors wrap redisstate.ErrUnavailable or redisstate.ErrDenied.
func (p *Plugin) Check(ctx context.Context) error {
	rt, err := p.open(ctx)
	if err != nil {
		return err
	}
	return rt.conns.configs.Check(ctx)
}

// fromRuntime opens Redis and returns a resource of the runtime.
func fromRuntime[T any](ctx context.Context, p *Plugin, get func(*runtime) T) (resource T, err error) {
	rt, err := p.openKeys(ctx)
	if err != nil {
		return resource, err
	}
	return get(rt), nil
}

// readyTimeout limits the check of Redis by /readyz.
const readyTimeout = 2 * time.Second

// Handler serves /healthz (the process runs), /readyz (a worker runs and Redis is available) and
// /metrics. /readyz responds with 503 from the moment that the health monitors find an outage until its
// end. Its replies contain no address and no error text; those are in the log. Mount the handler
// where only operators can reach it.
func (p *Plugin) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", p.serveReadyz)
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) {
		options := promhttp.HandlerOpts{DisableCompression: httpgzip.HasMiddleware(w)}
		promhttp.HandlerFor(p.options.Gatherer, options).ServeHTTP(w, r)
	})
	return mux
}

func (p *Plugin) serveReadyz(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	rt, running := p.rt, p.starts > 0
	p.mu.Unlock()

	if !running || rt == nil {
		http.Error(w, "no worker runs", http.StatusServiceUnavailable)
		return
	}
	if !p.redisIsReady(r.Context(), rt) {
		http.Error(w, "redis is not available", http.StatusServiceUnavailable)
		return
	}
	_, _ = fmt.Fprintln(w, "ready")
}

// redisIsReady reports whether Redis is available, according to the health monitors. It queries Redis itself only
// while a server that was unavailable at the start has not passed its inspection.
func (p *Plugin) redisIsReady(ctx context.Context, rt *runtime) bool {
	if !rt.conns.Available() {
		return false // the health monitors have logged why
	}
	if rt.conns.allInspected() {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := rt.conns.check(ctx); err != nil {
		p.options.Logger.WarnContext(ctx, "not ready", "op", "readyz", "error", err)
		return false
	}
	return true
}

// Limits returns the limits that are in use or have an override, a pause or a backoff, sorted by name. It scans all
// keys of the lock masters once, which takes seconds for each million keys, so call it from tools and dashboards,
// and not for each activity. Each round trip has a timeout, and only ctx bounds the whole call. Errors wrap
// redisstate.ErrUnavailable or redisstate.ErrDenied, or come from locking.Manager.List.
func (p *Plugin) Limits(ctx context.Context) ([]LimitStatus, error) {
	admin, err := p.limitAdmin(ctx)
	if err != nil {
		return nil, err
	}
	locks, err := p.Locks(ctx)
	if err != nil {
		return nil, err
	}
	listPermits := func(ctx context.Context) ([]limitadmin.Permit, error) {
		held, err := locks.List(ctx)
		return permitsOf(held), err
	}
	listed, err := limitadmin.Lister{Reports: admin.List, Permits: listPermits, Scanner: &p.permitScanner}.List(ctx)
	if err != nil {
		return nil, err
	}
	providers, err := p.listAccounts(ctx)
	if err != nil {
		return nil, err
	}
	return append(listed, providers...), nil
}

// SetLimit overrides a limit with the nonzero fields of to. All workers obey within a second: running activities
// finish, and nothing starts until fewer than the new number run. The override survives deploys. If Redis loses it,
// the code's value applies. No worker has to use the name yet. Only a QueueLimit has TokensPerMinute.
//
// If change.For is set, the override expires after that time. An earlier override then applies again, unless it has
// expired too.
//
// SetLimit does not end a pause. A debt of the token budget stays, and is repaid at the new rate.
//
// Errors wrap ErrInvalidOptions, redisstate.ErrUnavailable or redisstate.ErrDenied.
func (p *Plugin) SetLimit(ctx context.Context, id LimitID, to Limit, change LimitChange) error {
	admin, err := p.limitAdmin(ctx)
	if err != nil {
		return err
	}
	return limitError(admin.Set(ctx, id, limits.Values(to), change))
}

// PauseLimit lets no activity start under a limit. Running activities finish. The schedule-to-start and
// schedule-to-close timeouts of waiting ones keep running. It never shortens an earlier pause. It returns the same
// errors as [Plugin.SetLimit].
func (p *Plugin) PauseLimit(ctx context.Context, id LimitID, change LimitChange) error {
	admin, err := p.limitAdmin(ctx)
	if err != nil {
		return err
	}
	return limitError(admin.Pause(ctx, id, change))
}

// ResumeLimit ends the pause of a limit and keeps its overrides. It reports whether there was anything to end. It
// returns the same errors as [Plugin.SetLimit].
//
// For a ProviderAccount, id.Name is the name that [Plugin.Limits] returns. It may also be only a host or a model, to
// resume all accounts with that host or model.
//
// If Redis takes over 200 ms to respond, a worker can write its outdated copy of an account back, which undoes the
// call.
func (p *Plugin) ResumeLimit(ctx context.Context, id LimitID, o ResumeOptions) (bool, error) {
	client, space, err := p.redisAndKeys(ctx)
	switch {
	case err != nil:
		return false, err
	case id.Kind == ProviderAccount && o.Clear:
		return resumeAccounts(ctx, accounts.NewAdmin(client, space), id.Name)
	case id.Kind == ProviderAccount: // operators cannot pause an account, so there is no pause to end
		return false, nil
	}

	admin := limitadmin.NewAdmin(client, space)
	cleared := false
	if o.Clear {
		if cleared, err = admin.Clear(ctx, id); err != nil {
			return false, limitError(err)
		}
	}
	wasPaused, err := admin.Resume(ctx, id)
	return cleared || wasPaused, limitError(err)
}

// ResetLimit removes the overrides and the pause of a limit, and reports whether it had any. A backoff and the debt
// of the token budget stay; [Plugin.ResumeLimit] can clear them. It returns the same errors as [Plugin.SetLimit].
func (p *Plugin) ResetLimit(ctx context.Context, id LimitID) (bool, error) {
	admin, err := p.limitAdmin(ctx)
	if err != nil {
		return false, err
	}
	had, err := admin.Reset(ctx, id)
	return had, limitError(err)
}

func (p *Plugin) limitAdmin(ctx context.Context) (*limitadmin.Admin, error) {
	client, space, err := p.redisAndKeys(ctx)
	if err != nil {
		return nil, err
	}
	return limitadmin.NewAdmin(client, space), nil
}

func (p *Plugin) redisAndKeys(ctx context.Context) (redis.UniversalClient, keys.Space, error) {
	client, options, err := p.Redis(ctx)
	if err != nil {
		return nil, keys.Space{}, err
	}
	space, err := keys.NewSpace(options.Namespace, "")
	return client, space, err
}
