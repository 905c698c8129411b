package redisstate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
)

// The secret is the password, the encryption key and the value in all calls here. It must not
// appear in errors, logs, metrics, spans and key names.
func TestSecrets_appear_in_no_error_log_metric_span_or_key(t *testing.T) {
	t.Parallel()
	const secret = "C4n4ry-s3cret-of-32-bytes-length"
	ring := ringOf(t, EncryptionKey{ID: "k1", Key: []byte(secret)})
	for name, o := range map[string]Options{
		"plain":     {},
		"encrypted": {Keys: ring, Compression: CompressionZstd, RequireEncryption: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkSecret(t, secret, o)
		})
	}
}

func checkSecret(t *testing.T, secret string, format Options) {
	server := newServer(t)
	server.RequireUserAuth("app", secret)
	var log telemetrytest.Log
	registry := prometheus.NewRegistry()
	spans, provider := telemetrytest.Spans(t)
	o := Options{
		URL: "redis://app:" + secret + "@" + server.Addr(), MaxConfigBytes: 1000, SlowThreshold: 1, MaxRetries: -1,
		Logger:     slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		Registerer: registry, TracerProvider: provider,
	}
	o.Keys, o.Compression, o.RequireEncryption = format.Keys, format.Compression, format.RequireEncryption
	// These configs cannot be saved or decoded, have another digest than the reference, or panic.
	o.Source = SourceFunc(func(_ context.Context, key Key) (Entry, error) {
		switch key.ID {
		case "large":
			return Entry{Workflow: "wf", Value: strings.Repeat(secret, 200)}, nil
		case "leaky":
			return Entry{Workflow: "wf", Value: leakyValue{secret}}, nil
		case "panics":
			panic(leakyValue{secret})
		}
		return Entry{Workflow: "wf", Value: doc{secret, 3}}, nil
	})
	conn := connect(t, o)
	store := newStore(t, conn.Client(), o)
	var recorded []error
	record := func(err error) { recorded = append(recorded, err) }
	sessions, err := NewSessions(conn.Client(), o)
	if err != nil {
		t.Fatal(err)
	}
	session, err := sessions.Open("execution")
	if err != nil {
		t.Fatal(err)
	}
	callAll := func() {
		ctx := t.Context()
		record(conn.Check(ctx))
		report, err := conn.Inspect(ctx)
		record(err)
		record(fmt.Errorf("%+v", report))
		record(store.SetMetadata(ctx, "meta", []byte(secret), 0))
		record(store.SetMetadata(ctx, "meta", []byte(strings.Repeat(secret, 200)), 0))
		_, err = store.Metadata(ctx, "meta")
		record(err)
		record(session.SetMany(ctx, map[string]any{"a": secret, "b": leakyValue{secret}}))
		record(session.Set(ctx, "a", doc{secret, 1}))
		value, err := session.Get(ctx, "a")
		record(err)
		_, err = DecodeSession[[]time.Time](value)
		record(err)
		_, err = session.All(ctx)
		record(err)
		record(session.Delete(ctx, "none"))
		for _, id := range []string{"large", "leaky", "panics", "made"} {
			_, err = store.Get(ctx, ID(id))
			record(err)
			_, err = store.Get(ctx, Key{ID: id, Digest: Digest(DigestPrefix + strings.Repeat("0", 64))})
			record(err)
		}
		for _, value := range []any{
			doc{secret, 1}, doc{secret, 2}, []byte(`{"a":"` + secret), leakyValue{secret},
			strings.Repeat(secret, 200), map[string]string{secret: secret},
		} {
			_, err := store.Set(ctx, Entry{ID: "id", Workflow: "wf", Value: value})
			record(err)
		}
		config, err := store.Get(ctx, ID("id"))
		record(err)
		_, err = Decode[leakyValue](config)
		record(err)
		_, err = Decode[[]time.Time](config)
		record(err)
		_, err = store.GetMany(ctx, ID("id"), config.Ref.Key(), ID("none"))
		record(err)
		for _, err := range store.Scan(ctx, Scope{Workflow: "wf"}) {
			record(err)
		}
		_, err = store.Delete(ctx, config.Ref.Key())
		record(err)
	}
	callAll()
	if format.Keys != nil {
		for _, key := range server.Keys() {
			if raw, err := server.Get(key); err == nil && strings.Contains(raw, secret) {
				t.Errorf("got the secret in the value of %s", key)
			}
		}
	}
	server.HSet("temporal-redis:session:execution", "w", secret)
	if err := server.Set("temporal-redis:config:id", secret); err != nil {
		t.Fatal(err)
	}
	callAll()
	if format.Keys != nil {
		o.Logger.Info("options", "keys", o.Keys)
		for _, keys := range [][]EncryptionKey{
			{{ID: "k1", Key: []byte(strings.ToLower(secret))}}, {{ID: "k2", Key: []byte(secret)}}, {{ID: secret + secret, Key: []byte(secret)}},
			{{ID: "k3", Key: []byte(secret + secret)}},
		} {
			ring, err := NewKeyRing(keys...)
			record(err)
			if err == nil {
				o := o
				o.Keys = ring
				_, err = newStore(t, conn.Client(), o).Get(t.Context(), ID("id"))
				record(err)
			}
		}
		_, err := ParseEncryptionKeys("k1:" + secret + "," + secret + ":k1")
		record(err)
	}
	for _, reply := range []string{
		"OOM command not allowed", "NOPERM no permissions", "EXECABORT Transaction discarded because of previous errors.",
		"ERR unknown command 'set', with args beginning with: 'id' '" + secret + "' 'px'",
	} {
		server.SetError(reply)
		callAll()
	}
	server.SetError("")
	for _, key := range server.Keys() {
		recorded = append(recorded, errors.New(key))
	}
	server.Close()
	callAll()
	_, err = Connect(t.Context(), Options{URL: "redis://app:" + secret + "@host:port", Registerer: registry})
	record(err)
	for _, name := range []string{"REDIS_ENCRYPTION_KEYS_FILE", "REDIS_TLS_KEY"} { // set to the secret
		o, err := OptionsFromEnv(Options{URL: "rediss://h", TLS: TLSOptions{CertFile: "/dev/null"}},
			func(asked string) (string, bool) { return secret, asked == name })
		record(err)
		if err == nil {
			_, err = Connect(t.Context(), o)
			record(err)
		}
		if err == nil {
			t.Errorf("%s names no file: got no error", name)
		}
	}
	record(Options{URL: "redis://app:" + secret + "/@host", Username: secret, Password: secret}.Validate())

	errs := 0
	for _, err := range recorded {
		if err != nil {
			errs++
			for cause := err; cause != nil; cause = errors.Unwrap(cause) { // Temporal records the text of each cause
				if strings.Contains(cause.Error(), secret) {
					t.Errorf("got the secret in the error %v", cause)
				}
			}
		}
	}
	if errs < 20 {
		t.Errorf("got %d errors; want at least 20 to check", errs)
	}
	if text := log.String(); strings.Contains(text, secret) || !strings.Contains(text, "slow") {
		t.Errorf("got the log %s; want one without the secret", text)
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	if text := fmt.Sprint(families); strings.Contains(text, secret) || len(families) == 0 {
		t.Errorf("got the metrics %s; want some without the secret", text)
	}
	for _, span := range spans.Ended() {
		if text := fmt.Sprint(span.Name(), span.Attributes(), span.Events(), span.Status()); strings.Contains(text, secret) ||
			strings.Contains(text, "config:") {
			t.Errorf("got the secret or a key name in the span %s", text)
		}
	}
}
