package worker_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func TestSecrets_appear_in_no_printed_value(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"rediss", "rediss+sentinel", "rediss+cluster"} {
		for name, value := range valuesWithSecrets(t, scheme) {
			for shape, shaped := range shapesOf(value) {
				for how, text := range printed(shaped) {
					if hasCanary(text) {
						t.Errorf("%s: %s as %s, by %s: got the secret in %.300s", scheme, name, shape, how, text)
					}
				}
			}
		}
	}
}

// valuesWithSecrets returns pointers to all that a program can get and that is made from options with secrets.
func valuesWithSecrets(t *testing.T, scheme string) map[string]any {
	key := redisstate.EncryptionKey{ID: "k1", Key: []byte(canary)}
	ring, err := redisstate.NewKeyRing(key)
	if err != nil {
		t.Fatal(err)
	}
	url := scheme + "://app:" + canary + "@127.0.0.1:1"
	options := worker.Options{LockURLs: []string{"rediss://app:" + canary + "@127.0.0.1:1"}, Registerer: prometheus.NewRegistry()}
	options.Redis = redisstate.Options{URL: url, Password: canary, SentinelMaster: "main", SentinelPassword: canary, Keys: ring}
	options.Redis.TLS.Config = &tls.Config{Certificates: []tls.Certificate{{PrivateKey: ed25519.PrivateKey(canary)}}}
	options.TemporalNamespace = "default"
	plugin, err := worker.NewPlugin(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = plugin.Close(t.Context()) })

	values := map[string]any{"options": &options, "Redis": &options.Redis, "TLS": &options.Redis.TLS, "key": &key, "ring": ring, "plugin": plugin}
	var errs [6]error
	values["store"], errs[0] = plugin.Store(t.Context())
	values["sessions"], errs[1] = plugin.Sessions(t.Context())
	values["counters"], errs[2] = plugin.Counters(t.Context())
	values["connection"], _, errs[3] = plugin.Conns(t.Context())
	values["locks"], errs[4] = plugin.Locks(t.Context())
	values["publisher"], errs[5] = plugin.Publisher(t.Context())
	if err := errors.Join(errs[:]...); err != nil {
		t.Fatal(err)
	}
	values["private field"] = &struct{ plugin, store any }{plugin, values["store"]}
	values["session"], err = values["sessions"].(*redisstate.Sessions).Open("run")
	if err != nil {
		t.Fatal(err)
	}
	return values
}

func shapesOf(pointer any) map[string]any {
	value := reflect.ValueOf(pointer).Elem().Interface()
	return map[string]any{
		"pointer": pointer, "value": value,
		"field": struct{ Pointer, Value any }{pointer, value},
		"slice": []any{pointer, value},
		"map":   map[string]any{"pointer": pointer, "value": value},
	}
}

func printed(value any) map[string]string {
	texts := make(map[string]string)
	for verb := range strings.FieldsSeq("%v %+v %#v %s %q %x %X %d %t %c %U %e %b %o") {
		texts[verb] = fmt.Sprintf(verb, value)
	}
	var text, json bytes.Buffer
	slog.New(slog.NewTextHandler(&text, nil)).Info("starting", "value", value)
	slog.New(slog.NewJSONHandler(&json, nil)).Info("starting", "value", value)
	texts["slog as text"] = text.String()
	texts["slog as JSON"] = json.String()
	return texts
}

// hasCanary finds the secret as text and as the numbers that fmt prints for bytes.
func hasCanary(text string) bool {
	for _, verb := range []string{"%s", "%x", "%X", "%d"} {
		if strings.Contains(text, strings.Trim(fmt.Sprintf(verb, []byte(canary)), "[]")) {
			return true
		}
	}
	return false
}
