package worker

import (
	"cmp"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisurl"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// lockLocation reports where a plugin takes its locks, so that an alert can find workers that do not share them. It
// comes from the options alone, and so stays the same in a failover. It is safe for concurrent use.
type lockLocation struct {
	labels     telemetry.LockLocation
	registerer prometheus.Registerer
	logger     *slog.Logger

	logged, exported sync.Once
	removeSeries     func() // set inside exported.Do
}

// newLockLocation returns the location of the locks. The options must be valid, and have the final namespace.
func newLockLocation(o Options) *lockLocation {
	masters := lockTargets(o)
	slices.SortFunc(masters, func(a, b redisurl.Target) int { return cmp.Compare(a.Endpoint(), b.Endpoint()) })
	var addresses, databases []string
	for _, master := range masters {
		addresses = append(addresses, master.Endpoint())
		databases = append(databases, strconv.Itoa(master.DB))
	}
	labels := telemetry.LockLocation{
		Addresses: strings.Join(addresses, " "),
		Database:  strings.Join(databases, " "),
		KeyPrefix: o.Redis.Namespace,
	}
	return &lockLocation{labels: labels, registerer: o.Registerer, logger: o.Logger, removeSeries: func() {}}
}

// log logs the location at the first call.
func (l *lockLocation) log() {
	l.logged.Do(func() {
		l.logger.Info("workers share locks only if these values are the same", "op", "start",
			"lock_addresses", l.labels.Addresses, "lock_database", l.labels.Database, "key_prefix", l.labels.KeyPrefix)
	})
}

// export exports the metric redis_locks_info until close is called. Only the first call has an effect. A process that
// only saves configs or reads events never calls export, because it need not know the lock masters.
func (l *lockLocation) export() {
	l.exported.Do(func() {
		var err error
		if l.removeSeries, err = telemetry.ExportLockLocation(l.registerer, l.labels); err != nil {
			l.logger.Warn("redis_locks_info is not exported; rename the metric or label that collides with it", "op", "start", "error", err)
		}
	})
}

// close removes the metric series that export has added. Call it once.
func (l *lockLocation) close() {
	l.exported.Do(func() {}) // waits for an export in progress, and prevents a later one
	l.removeSeries()
}

// lockTargets returns the lock masters, in a form that is the same for all ways to write their URLs.
func lockTargets(o Options) (masters []redisurl.Target) {
	for _, url := range o.LockURLs {
		master, _ := redisurl.Parse(url)
		masters = append(masters, normalized(master))
	}
	switch {
	case len(masters) > 0:
		return masters
	case o.Redis.Client != nil:
		return []redisurl.Target{normalized(targetOfClient(o.Redis.Client))}
	}
	master, _ := redisurl.Parse(o.Redis.URL)
	if master.Kind == redisurl.Sentinel {
		master.Name = cmp.Or(o.Redis.SentinelMaster, master.Name)
	}
	return []redisurl.Target{normalized(master)}
}

// targetOfClient returns the addresses and the database in the options of a client that the program has supplied. For a
// client from redis.NewFailoverClient only the database is known, and the address is the placeholder "FailoverClient".
func targetOfClient(client redis.UniversalClient) redisurl.Target {
	switch client := client.(type) {
	case interface{ Options() *redis.ClusterOptions }:
		return redisurl.Target{Kind: redisurl.Cluster, Addrs: client.Options().Addrs}
	case interface{ Options() *redis.Options }:
		options := client.Options()
		target := redisurl.Target{Kind: redisurl.Standalone, Addrs: []string{options.Addr}, DB: options.DB}
		if options.Network == "unix" {
			target.Kind = redisurl.UnixSocket
		}
		return target
	}
	return redisurl.Target{Addrs: []string{"unknown"}}
}

// normalized returns a target whose seed hosts are in lowercase, sorted, and listed once.
func normalized(t redisurl.Target) redisurl.Target {
	switch t.Kind {
	case redisurl.UnixSocket:
		return t
	case redisurl.Embedded: // each process has its own embedded Redis, so make the name unique
		t.Name += "@" + processName()
		return t
	}
	var hosts []string
	for _, address := range t.Addrs {
		host := address[strings.LastIndex(address, "@")+1:] // the address of a client with its own dialer may be a URL
		host, _, _ = strings.Cut(host, "?")
		hosts = append(hosts, strings.ToLower(host))
	}
	slices.Sort(hosts)
	t.Addrs = slices.Compact(hosts)
	return t
}
