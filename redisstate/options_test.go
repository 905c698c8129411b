package redisstate

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisurl"
)

func TestValidate_errors_name_the_option(t *testing.T) {
	t.Parallel()
	ring := redis.NewRing(&redis.RingOptions{})
	t.Cleanup(func() { _ = ring.Close() })
	for name, test := range map[string]struct {
		o       Options
		message string
	}{
		"namespace":           {Options{URL: "embedded://", Namespace: "a b"}, "Namespace"},
		"glob in namespace":   {Options{URL: "embedded://", Namespace: "a*"}, "Namespace"},
		"long namespace":      {Options{URL: "embedded://", Namespace: strings.Repeat("a", 300)}, "Namespace"},
		"negative TTL":        {Options{URL: "embedded://", TTL: -time.Second}, "TTL"},
		"tiny TTL":            {Options{URL: "embedded://", TTL: time.Microsecond}, "TTL"},
		"negative size":       {Options{URL: "embedded://", MaxConfigBytes: -1}, "MaxConfigBytes"},
		"tiny memory":         {Options{URL: "embedded://", MaxMemory: 2}, "MaxMemory"},
		"huge size":           {Options{URL: "embedded://", MaxConfigBytes: 1 << 30}, "MaxConfigBytes"},
		"negative timeout":    {Options{URL: "redis://h", ReadTimeout: -1}, "ReadTimeout"},
		"timeout in the URL":  {Options{URL: "redis://h?dial_timeout=3"}, "dial_timeout is malformed; use a duration with a unit"},
		"pool in the URL":     {Options{URL: "redis://h?pool_size=99999"}, "PoolSize"},
		"other parameters":    {Options{URL: "rediss://h?skip_verify=true"}, "TLS has separate options"},
		"negative pool":       {Options{URL: "redis://h", PoolSize: -1}, "PoolSize"},
		"huge pool":           {Options{URL: "redis://h", PoolSize: 1 << 20}, "PoolSize"},
		"negative idle":       {Options{URL: "redis://h", MinIdleConns: -1}, "MinIdleConns"},
		"many retries":        {Options{URL: "redis://h", MaxRetries: 1000}, "MaxRetries"},
		"client name":         {Options{URL: "redis://h", ClientName: "a b"}, "ClientName"},
		"user alone":          {Options{URL: "redis://h", Username: "u"}, "REDIS_PASSWORD"},
		"sentinel alone":      {Options{URL: "redis+sentinel://h"}, "REDIS_SENTINEL_MASTER"},
		"TLS off and on":      {Options{URL: "rediss://h", TLS: TLSOptions{Mode: TLSOff}}, "REDIS_TLS"},
		"TLS files, no TLS":   {Options{URL: "redis://h", TLS: TLSOptions{CAFile: "x"}}, "rediss://"},
		"no verification":     {Options{URL: "rediss://h", TLS: TLSOptions{Config: &tls.Config{InsecureSkipVerify: true}}}, "InsecureSkipVerify"},
		"a ring":              {Options{Client: ring}, "Ring"},
		"compression":         {Options{URL: "redis://h", Compression: "gzip"}, "Compression"},
		"a ring without keys": {Options{URL: "redis://h", Keys: new(KeyRing)}, "Keys"},
		"encryption, no keys": {Options{URL: "redis://h", RequireEncryption: true}, "RequireEncryption"},
	} {
		wantError(t, name, test.o.Validate(), ErrInvalidOptions, test.message)
	}
}

func TestConstructors_reject_invalid_options_and_unsuitable_clients(t *testing.T) {
	t.Parallel()
	taken := prometheus.NewRegistry()
	taken.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "redis_cache_hits"}))
	client := newClient(t, newServer(t))
	ring := redis.NewRing(&redis.RingOptions{})
	t.Cleanup(func() { _ = ring.Close() })
	load := func(context.Context, string) (int, error) { return 1, nil }
	constructors := map[string]func(redis.UniversalClient, Options) error{
		"Connect": func(c redis.UniversalClient, o Options) error {
			o.Client = c
			return errorOf(Connect(t.Context(), o))
		},
		"NewStore":    func(c redis.UniversalClient, o Options) error { return errorOf(NewStore(c, o)) },
		"NewSessions": func(c redis.UniversalClient, o Options) error { return errorOf(NewSessions(c, o)) },
		"NewCounters": func(c redis.UniversalClient, o Options) error { return errorOf(NewCounters(c, o)) },
		"NewCache": func(c redis.UniversalClient, o Options) error {
			return errorOf(NewCache(c, CacheOptions[int]{Kind: "k", Load: load}, o))
		},
	}
	for name, test := range map[string]struct {
		client     redis.UniversalClient
		o          Options
		rejectedBy string
		message    string
	}{
		"no client":               {nil, Options{}, "Connect NewStore NewSessions NewCounters NewCache", ""},
		"a namespace":             {client, Options{Namespace: "a b"}, "Connect NewStore NewSessions NewCounters NewCache", "Namespace"},
		"a limit":                 {client, Options{MaxConfigBytes: -1}, "NewStore NewSessions NewCounters NewCache", "MaxConfigBytes"},
		"metrics of another type": {client, Options{Registerer: taken}, "Connect NewStore NewSessions NewCounters NewCache", "Registerer"},
		"a name with a colon":     {client, Options{Name: "redis://x"}, "Connect", "Name is"},
		"a name with a blank":     {client, Options{Name: "a b"}, "Connect", "Name is"},
		"a name in capitals":      {client, Options{Name: "Configs"}, "Connect", "Name is"},
		"a long name":             {client, Options{Name: strings.Repeat("a", 33)}, "Connect", "Name is"},
		"a Ring":                  {ring, Options{}, "Connect NewStore NewCache", "Ring"},
	} {
		if test.o.Registerer == nil {
			test.o.Registerer = prometheus.NewRegistry()
		}
		for constructor := range strings.FieldsSeq(test.rejectedBy) {
			err := constructors[constructor](test.client, test.o)
			wantError(t, name+", "+constructor, err, ErrInvalidOptions, test.message)
		}
	}
}

func TestValidate_accepts_documented_options(t *testing.T) {
	t.Parallel()
	client := newDeadClient(t)
	for _, o := range []Options{
		{URL: "embedded://"},
		{URL: "embedded://", Username: "u", TLS: TLSOptions{Mode: TLSOn}}, // variables for a real Redis are ignored
		{Client: client},
		{Client: client, URL: "nonsense"},
		{URL: "redis://h", TLS: TLSOptions{Mode: TLSOn, CAFile: "ca"}},
		{URL: "redis+sentinel://h", SentinelMaster: "m"},
		{URL: "redis://u@h", Password: "p"},
		{URL: "redis://default@h"}, // works if the default user has no password
		{URL: "redis://h", NearCacheBytes: -1, SlowThreshold: -1, MaxRetries: -1},
	} {
		if err := o.Validate(); err != nil {
			t.Errorf("%+v: got %v; want nil", o, err)
		}
	}
}

func TestNewClient_sets_every_option_with_another_default_in_go_redis(t *testing.T) {
	t.Parallel()
	o := Options{URL: "redis://u:p@h:7000/3?read_timeout=9s&pool_size=7&max_retries=0", ReadTimeout: 2 * time.Second, ClientName: "me"}
	got := connect(t, o).Client().(*redis.Client).Options()
	for name, ok := range map[string]bool{
		"address":               got.Addr == "h:7000" && got.Network == "tcp" && got.DB == 3,
		"credentials":           got.Username == "u" && got.Password == "p" && got.ClientName == "me",
		"read timeout of code":  got.ReadTimeout == 2*time.Second,
		"write timeout":         got.WriteTimeout == DefaultWriteTimeout,
		"dial timeout":          got.DialTimeout == DefaultDialTimeout && got.DialerRetries == 1,
		"pool of the URL":       got.PoolSize == 7 && got.PoolTimeout == DefaultPoolTimeout,
		"no other pool":         got.PipelinePoolSize == -1,
		"buffers":               got.ReadBufferSize == 32<<10 && got.WriteBufferSize == 32<<10,
		"no retries":            got.MaxRetries == 0,
		"idle":                  got.ConnMaxIdleTime == DefaultIdleTimeout,
		"deadlines are honored": got.ContextTimeoutEnabled,
		"protocol":              got.Protocol == 3,
		"no notifications":      got.MaintNotificationsConfig.Mode == "disabled",
		"no TLS":                got.TLSConfig == nil,
	} {
		if !ok {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestTLSOptions_require_TLS_1_2(t *testing.T) {
	t.Parallel()
	lax := &tls.Config{MinVersion: tls.VersionTLS10}
	for name, o := range map[string]TLSOptions{"files": {}, "own Config": {Config: lax}} {
		if got, err := o.config(redisurl.Target{TLS: true}, nil); err != nil || got().MinVersion != tls.VersionTLS12 {
			t.Errorf("%s: got an older version or %v; want TLS 1.2 or newer", name, err)
		}
	}
}

func TestOptions_At_keeps_credentials_unless_the_URL_has_some(t *testing.T) {
	t.Parallel()
	base := Options{URL: "redis://u1:p1@one", Username: "user", Password: "pass", SentinelMaster: "m", Client: newDeadClient(t), PoolSize: 7}
	for url, want := range map[string]struct{ username, password, master string }{
		"redis://two":                 {"user", "pass", ""},
		"redis://u2:p2@two":           {"u2", "p2", ""},
		"redis://:p2@two":             {"", "p2", ""},
		"redis+sentinel://two/master": {"user", "pass", "master"},
	} {
		o := base.At(url)
		if err := o.Validate(); err != nil {
			t.Errorf("%s: got %v; want nil", url, err)
			continue
		}
		got, target, err := o.resolveConnection()
		must(t, err)
		if got.Username != want.username || got.Password != want.password || target.Name != want.master {
			t.Errorf("%s: got user %q, password %q, master %q; want %+v", url, got.Username, got.Password, target.Name, want)
		}
		if o.PoolSize != base.PoolSize || o.Client != nil {
			t.Errorf("%s: got PoolSize %d and the Client %v; want %d and none", url, o.PoolSize, o.Client, base.PoolSize)
		}
	}
	if err := base.At("what?").Validate(); err == nil {
		t.Error("invalid URL: got nil; want an error")
	}
}

func TestOptions_print_no_secrets(t *testing.T) {
	t.Parallel()
	const canary = "C4n4ry"
	o := Options{
		URL: "redis+sentinel://app:" + canary + "@one,two/main", Password: canary, SentinelPassword: canary, Username: canary, Namespace: "ns",
	}
	for _, shown := range []any{o, &o, struct{ Redis Options }{o}, []Options{o}} {
		var log bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&log, nil))
		logger.Info("x", "options", shown)
		text, err := json.Marshal(shown)
		must(t, err)
		all := fmt.Sprintf("%v %+v %#v %s %q %d", shown, shown, shown, shown, shown, shown) + log.String() + string(text)
		if strings.Contains(all, canary) {
			t.Errorf("%T: got the secret in %s", shown, all)
		}
		if !strings.Contains(string(text), "one:26379,two:26379/main") {
			t.Errorf("%T: got %s; want the addresses and the master", shown, text)
		}
	}
	if text := fmt.Sprint(Options{URL: "redis://" + canary + "@:bad:"}); strings.Contains(text, canary) {
		t.Errorf("invalid URL: got the secret in %s", text)
	}
}

func TestValidate_accepts_unusual_TLS_settings(t *testing.T) {
	t.Parallel()
	ownCheck := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error { return nil }}
	for name, o := range map[string]Options{
		"TLS is explicitly off":           {URL: "redis://h", TLS: TLSOptions{Mode: TLSOff}},
		"a Unix socket ignores the files": {URL: "unix:///redis.sock", TLS: TLSOptions{CAFile: "x"}},
		"the program verifies the server": {URL: "rediss://h", TLS: TLSOptions{Config: ownCheck}},
	} {
		if err := o.Validate(); err != nil {
			t.Errorf("%s: got %v; want no error", name, err)
		}
	}
}

func TestConnect_rejects_half_of_a_client_certificate(t *testing.T) {
	t.Parallel()
	for name, half := range map[string]TLSOptions{"no key": {CertFile: "client.crt"}, "no certificate": {KeyFile: "client.key"}} {
		o := quiet()
		o.URL, o.TLS = "rediss://"+unusedAddress(t), half
		wantError(t, name, errorOf(Connect(t.Context(), o)), ErrInvalidOptions, "TLS.KeyFile")
	}
}

func TestAt_does_not_give_the_password_to_another_user(t *testing.T) {
	t.Parallel()
	if o := (Options{Username: "configs", Password: "secret"}).At("redis://locks:@h"); o.Username != "" || o.Password != "" {
		t.Errorf("got the user %q with a password of %d bytes; want neither", o.Username, len(o.Password))
	}
}

func TestNewCache_rejects_a_client_with_only_ReadOnly(t *testing.T) {
	t.Parallel()
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{unusedAddress(t)}, ReadOnly: true})
	t.Cleanup(func() { _ = client.Close() })
	_, err := NewCache(client, CacheOptions[parts]{Kind: "k", Load: newRows().load}, quiet())
	wantError(t, "ReadOnly", err, ErrInvalidOptions, "reads from replicas")
}

func TestTLS_is_not_used_on_a_Unix_socket(t *testing.T) {
	t.Parallel()
	if (TLSOptions{Mode: TLSOn}).enabled(redisurl.Target{Kind: redisurl.UnixSocket}) {
		t.Error("TLS is on; want it off")
	}
}
