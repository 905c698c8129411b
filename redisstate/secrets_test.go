package redisstate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
)

// secret is the password, the encryption key and the value in all calls of this file.
const secret = "C4n4ry-s3cret-of-32-bytes-length"

// tooLargeSecret exceeds the MaxConfigBytes of a secretRun.
var tooLargeSecret = strings.Repeat(secret, 200)

func TestSecrets_appear_in_no_error_log_metric_span_or_key(t *testing.T) {
	t.Parallel()
	ring := ringOf(t, EncryptionKey{ID: "k1", Key: []byte(secret)})
	for name, format := range map[string]Options{
		"plain":     {},
		"encrypted": {Keys: ring, Compression: CompressionZstd, RequireEncryption: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newSecretRun(t, format)
			encrypted := format.Keys != nil

			r.callEverything()
			if encrypted {
				r.wantValuesWithoutSecret()
			}
			r.callOnDamagedValues()
			if encrypted {
				r.callWithWrongKeys()
			}
			r.callWhileRedisRefuses()
			r.wantKeyNamesWithoutSecret()
			r.server.Close()
			r.callEverything()
			r.callWithWrongOptions()

			r.wantErrorsWithoutSecret()
			r.wantTelemetryWithoutSecret()
		})
	}
}

// secretRun makes calls with the secret, and keeps their errors and their telemetry.
type secretRun struct {
	t       *testing.T
	server  *miniredis.Miniredis
	options Options
	conn    *Conn
	store   *Store
	session *Session

	errs     []error
	log      telemetrytest.Log
	registry *prometheus.Registry
	spans    *tracetest.SpanRecorder
}

func newSecretRun(t *testing.T, o Options) *secretRun {
	r := &secretRun{t: t, server: newServer(t), registry: prometheus.NewRegistry()}
	r.server.RequireUserAuth("app", secret)

	o.URL = "redis://app:" + secret + "@" + r.server.Addr()
	o.MaxConfigBytes = 1000
	o.MaxRetries = -1
	o.Source = SourceFunc(loadSecret)
	o.SlowThreshold = time.Nanosecond // so that operations are logged
	o.Logger = slog.New(slog.NewTextHandler(&r.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	o.Registerer = r.registry
	r.spans, o.TracerProvider = telemetrytest.Spans(t)

	r.options = o
	r.conn = connect(t, o)
	r.store = newStore(t, r.conn.Client(), o)
	r.session = openSession(t, newSessions(t, r.conn.Client(), o), "execution")
	return r
}

// loadSecret is a Source that fails in the way that the id names.
func loadSecret(_ context.Context, key Key) (Entry, error) {
	switch key.ID {
	case "large":
		return Entry{Workflow: "wf", Value: tooLargeSecret}, nil
	case "leaky":
		return Entry{Workflow: "wf", Value: leakyValue{secret}}, nil
	case "panics":
		panic(leakyValue{secret})
	}
	return Entry{Workflow: "wf", Value: doc{secret, 3}}, nil
}

func (r *secretRun) record(err error) {
	if err != nil {
		r.errs = append(r.errs, err)
	}
}

func (r *secretRun) callEverything() {
	ctx := r.t.Context()
	r.record(r.conn.Check(ctx))
	report, err := r.conn.Inspect(ctx)
	r.record(err)
	r.record(fmt.Errorf("%+v", report))

	const defaultTTL = 0
	r.record(r.store.SetMetadata(ctx, "meta", []byte(secret), defaultTTL))
	r.record(r.store.SetMetadata(ctx, "meta", []byte(tooLargeSecret), defaultTTL))
	r.record(errorOf(r.store.Metadata(ctx, "meta")))

	r.callSession(ctx)
	r.callConfigs(ctx)
}

func (r *secretRun) callSession(ctx context.Context) {
	r.record(r.session.SetMany(ctx, map[string]any{"a": secret, "b": leakyValue{secret}}))
	r.record(r.session.Set(ctx, "a", doc{secret, 1}))
	value, err := r.session.Get(ctx, "a")
	r.record(err)
	r.record(errorOf(DecodeSession[[]time.Time](value)))
	r.record(errorOf(r.session.All(ctx)))
	r.record(r.session.Delete(ctx, "none"))
}

func (r *secretRun) callConfigs(ctx context.Context) {
	for _, id := range []string{"large", "leaky", "panics", "made"} { // these come from the Source
		r.record(errorOf(r.store.Get(ctx, ID(id))))
		r.record(errorOf(r.store.Get(ctx, unknownVersion(id))))
	}
	for _, value := range []any{
		doc{secret, 1}, doc{secret, 2}, []byte(`{"a":"` + secret), leakyValue{secret}, tooLargeSecret, map[string]string{secret: secret},
	} {
		r.record(errorOf(r.store.Set(ctx, Entry{ID: "id", Workflow: "wf", Value: value})))
	}

	config, err := r.store.Get(ctx, ID("id"))
	r.record(err)
	r.record(errorOf(Decode[leakyValue](config)))
	r.record(errorOf(Decode[[]time.Time](config)))
	r.record(errorOf(r.store.GetMany(ctx, ID("id"), config.Ref.Key(), ID("none"))))
	for _, err := range r.store.Scan(ctx, Scope{Workflow: "wf"}) {
		r.record(err)
	}
	r.record(errorOf(r.store.Delete(ctx, config.Ref.Key())))
}

func (r *secretRun) callOnDamagedValues() {
	r.server.HSet("temporal-redis:session:execution", "w", secret)
	must(r.t, r.server.Set("temporal-redis:config:id", secret))
	r.callEverything()
}

func (r *secretRun) callWithWrongKeys() {
	r.options.Logger.Info("options", "keys", r.options.Keys)
	for _, key := range []EncryptionKey{
		{ID: "k1", Key: []byte(strings.ToLower(secret))},
		{ID: "k2", Key: []byte(secret)},
		{ID: secret + secret, Key: []byte(secret)},
		{ID: "k3", Key: []byte(secret + secret)},
	} {
		ring, err := NewKeyRing(key)
		if err != nil {
			r.record(err)
			continue
		}
		o := r.options
		o.Keys = ring
		store := newStore(r.t, r.conn.Client(), o)
		r.record(errorOf(store.Get(r.t.Context(), ID("id"))))
	}
	r.record(errorOf(ParseEncryptionKeys("k1:" + secret + "," + secret + ":k1")))
}

func (r *secretRun) callWhileRedisRefuses() {
	for _, reply := range []string{
		"OOM command not allowed",
		"NOPERM no permissions",
		"EXECABORT Transaction discarded because of previous errors.",
		"ERR unknown command 'set', with args beginning with: 'id' '" + secret + "' 'px'",
	} {
		r.server.SetError(reply)
		r.callEverything()
	}
	r.server.SetError("")
}

func (r *secretRun) callWithWrongOptions() {
	ctx := r.t.Context()
	r.record(errorOf(Connect(ctx, Options{URL: "redis://app:" + secret + "@host:port", Registerer: r.registry})))
	r.record(Options{URL: "redis://app:" + secret + "/@host", Username: secret, Password: secret}.Validate())

	// A user may set these to the secret itself instead of the name of its file.
	for _, variable := range []string{"REDIS_ENCRYPTION_KEYS_FILE", "REDIS_TLS_KEY"} {
		base := Options{URL: "rediss://h", TLS: TLSOptions{CertFile: "/dev/null"}}
		o, err := OptionsFromEnv(base, env(map[string]string{variable: secret}))
		if err == nil {
			_, err = Connect(ctx, o)
		}
		if err == nil {
			r.t.Errorf("%s names no file: got no error", variable)
		}
		r.record(err)
	}
}

func (r *secretRun) wantNoSecret(where, text string) {
	r.t.Helper()
	if strings.Contains(text, secret) {
		r.t.Errorf("got the secret in %s: %s", where, text)
	}
}

func (r *secretRun) wantValuesWithoutSecret() {
	for _, key := range r.server.Keys() {
		raw, _ := r.server.Get(key) // empty for keys that hold no string
		r.wantNoSecret("the value of "+key, raw)
	}
}

func (r *secretRun) wantKeyNamesWithoutSecret() {
	for _, key := range r.server.Keys() {
		r.wantNoSecret("the name of a key", key)
	}
}

func (r *secretRun) wantErrorsWithoutSecret() {
	if len(r.errs) < 20 {
		r.t.Errorf("got %d errors; want at least 20 to check", len(r.errs))
	}
	for _, err := range r.errs {
		for cause := err; cause != nil; cause = errors.Unwrap(cause) { // Temporal records the text of each cause
			r.wantNoSecret("an error", cause.Error())
		}
	}
}

func (r *secretRun) wantTelemetryWithoutSecret() {
	r.wantNoSecret("the log", r.log.String())
	if !strings.Contains(r.log.String(), "slow") {
		r.t.Errorf("got the log %s; want a slow operation in it to check", r.log.String())
	}

	families, err := r.registry.Gather()
	must(r.t, err)
	r.wantNoSecret("the metrics", fmt.Sprint(families))
	if len(families) == 0 {
		r.t.Error("got no metrics; want some to check")
	}

	for _, span := range r.spans.Ended() {
		text := fmt.Sprint(span.Name(), span.Attributes(), span.Events(), span.Status())
		r.wantNoSecret("a span", text)
		if strings.Contains(text, "config:") {
			r.t.Errorf("got the name of a key in the span %s", text)
		}
	}
}
