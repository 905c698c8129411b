package cli

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
)

func connectionWith(t *testing.T, args string) *Connection {
	t.Helper()
	c, flags := new(Connection), new(pflag.FlagSet)
	c.AddFlags(flags)
	c.AddEventFlags(flags)
	if err := flags.Parse(strings.Fields(args)); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestTemporalOptions_use_variables_and_profiles_only_on_request(t *testing.T) {
	t.Parallel()
	env := clitest.LookupIn(map[string]string{"TEMPORAL_API_KEY": "C4n4ry", "TEMPORAL_CONFIG_FILE": clitest.ConfigFile(t, `
[profile.default]
address = "default.test:1"
[profile.cloud]
address = "cloud.test:1"
namespace = "shop"`)})
	for args, want := range map[string]struct {
		address, namespace string
		hasKey             bool
	}{
		"--temporal plain.test:1":  {"plain.test:1", "default", false},
		"--temporal env":           {"default.test:1", "default", true},
		"--temporal-profile cloud": {"cloud.test:1", "shop", true},
		"--temporal-profile cloud --temporal other.test:1 --temporal-namespace default": {"other.test:1", "default", true},
	} {
		c := connectionWith(t, args)
		got, err := c.TemporalOptions(env)
		if err != nil || got.HostPort != want.address || got.Namespace != want.namespace || c.TemporalNamespace != want.namespace {
			t.Errorf("%s: got %s, %s, %v; want %+v", args, got.HostPort, got.Namespace, err, want)
		}
		if (got.Credentials != nil) != want.hasKey || (got.ConnectionOptions.TLS != nil) != want.hasKey {
			t.Errorf("%s: want the key and TLS: %v", args, want.hasKey)
		}
	}
}

func TestTemporalOptions_have_errors_without_keys(t *testing.T) {
	t.Parallel()
	empty := clitest.ConfigFile(t, "")
	for want, env := range map[string]map[string]string{
		"line 2 of Temporal's config file": {"TEMPORAL_CONFIG_FILE": clitest.ConfigFile(t, "[profile.default]\napi_key = Canary")},
		"unable to find profile cloud":     {"TEMPORAL_CONFIG_FILE": empty, "TEMPORAL_PROFILE": "cloud"},
		"check the TEMPORAL_TLS_* variables": {
			"TEMPORAL_CONFIG_FILE": empty, "TEMPORAL_TLS_CLIENT_CERT_PATH": empty, "TEMPORAL_TLS_CLIENT_KEY_PATH": "-----BEGIN PRIVATE KEY----- Canary",
		},
	} {
		_, err := connectionWith(t, "--temporal env").TemporalOptions(clitest.LookupIn(env))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "Canary") {
			t.Errorf("got %v; want %q, and no key", err, want)
		}
	}
}
