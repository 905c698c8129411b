package redisstate

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func env(vars map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		value, found := vars[name]
		return value, found
	}
}

// .env files, Windows editors and Kubernetes secrets put quotes and blanks around values.
func TestOptionsFromEnv_reads_every_variable_and_trims_it(t *testing.T) {
	t.Parallel()
	want := Options{
		URL: "redis://h", Username: "u", Password: "p",
		TLS:            TLSOptions{Mode: TLSOn, CAFile: "ca", CertFile: "cert", KeyFile: "key", ServerName: "name"},
		SentinelMaster: "m", SentinelUsername: "su", SentinelPassword: "sp", ClientName: "c",
		Namespace: "ns", TTL: 2 * time.Hour, MaxConfigBytes: 10, NearCacheBytes: -1, SlowThreshold: 7 * time.Millisecond,
		Compression: CompressionS2, RequireEncryption: true,
	}
	for _, wrap := range []struct{ before, after string }{
		{"", ""}, {`"`, `"`}, {"'", "'"}, {"", "\r"}, {" ", "\n"}, {"\t", "\r\n"}, {` "`, "\"\r\n"}, {`" `, ` "`}, {"\ufeff", ""},
	} {
		variables := map[string]string{
			"REDIS_URL": "redis://h", "REDIS_USERNAME": "u", "REDIS_TLS": "TRUE",
			"REDIS_TLS_CA": "ca", "REDIS_TLS_CERT": "cert", "REDIS_TLS_KEY": "key", "REDIS_TLS_SERVER_NAME": "name",
			"REDIS_SENTINEL_MASTER": "m", "REDIS_SENTINEL_USERNAME": "su", "REDIS_CLIENT_NAME": "c",
			"REDIS_NAMESPACE": "ns", "REDIS_TTL": "2h", "REDIS_MAX_CONFIG_BYTES": "10", "REDIS_NEAR_CACHE_BYTES": "-1",
			"REDIS_SLOW_THRESHOLD": "7ms", "REDIS_COMPRESSION": "s2", "REDIS_REQUIRE_ENCRYPTION": "True",
			"REDIS_ENCRYPTION_KEYS": encoded(testKey("k1")),
		}
		for name, value := range variables {
			variables[name] = wrap.before + value + wrap.after
		}
		variables["REDIS_PASSWORD"], variables["REDIS_SENTINEL_PASSWORD"] = "p", "sp"
		got, err := OptionsFromEnv(Options{}, env(variables))
		if err != nil || !slices.Equal(got.Keys.IDs(), []string{"k1"}) {
			t.Errorf("%q: got the keys %v, %v; want k1", wrap, got.Keys, err)
		}
		got.Keys = nil
		if got != want {
			t.Errorf("%q: got %+v; want %+v", wrap, got, want)
		}
	}
}

func TestOptionsFromEnv_prefers_options_set_in_code(t *testing.T) {
	t.Parallel()
	vars := map[string]string{
		"REDIS_URL": "redis://envuser:envurl@env", "REDIS_USERNAME": "eu", "REDIS_PASSWORD": "ep", "REDIS_TTL": "1h", "REDIS_NAMESPACE": "env",
	}
	for name, test := range map[string]struct {
		base Options
		drop string // a variable to leave out
		user string
		pass string
		addr string
	}{
		"all from the environment":                  {Options{}, "", "eu", "ep", "env:6379"},
		"the URL's password without a variable":     {Options{}, "REDIS_PASSWORD", "eu", "envurl", "env:6379"},
		"the URL's user without a variable":         {Options{}, "REDIS_USERNAME", "envuser", "ep", "env:6379"},
		"password in code":                          {Options{Password: "cp"}, "", "eu", "cp", "env:6379"},
		"user and password in code":                 {Options{Username: "cu", Password: "cp"}, "", "cu", "cp", "env:6379"},
		"URL in code, credentials from environment": {Options{URL: "redis://code"}, "", "eu", "ep", "code:6379"},
		"URL in code with a password":               {Options{URL: "redis://:up@code"}, "", "", "up", "code:6379"},
		"URL in code with user and password":        {Options{URL: "redis://uu:up@code"}, "", "uu", "up", "code:6379"},
		"URL in code with a user only":              {Options{URL: "redis://uu@code"}, "", "uu", "ep", "code:6379"},

		"everything in code": {Options{URL: "redis://uu:up@code", Username: "cu", Password: "cp"}, "", "cu", "cp", "code:6379"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			vars := maps.Clone(vars)
			delete(vars, test.drop)
			test.base.Namespace = "code"
			o, err := OptionsFromEnv(test.base, env(vars))
			must(t, err)
			got, target, err := o.resolveConnection()
			must(t, err)
			if got.Username != test.user || got.Password != test.pass || target.Addrs[0] != test.addr {
				t.Errorf("got %s:%s at %s; want %s:%s at %s", got.Username, got.Password, target.Addrs[0], test.user, test.pass, test.addr)
			}
			if o.Namespace != "code" || o.TTL != time.Hour {
				t.Errorf("got namespace %s and TTL %v; want code and 1h", o.Namespace, o.TTL)
			}
		})
	}
}

func TestOptionsFromEnv_ignores_connection_variables_if_there_is_a_client(t *testing.T) {
	t.Parallel()
	client := newDeadClient(t)
	o, err := OptionsFromEnv(Options{Client: client}, env(map[string]string{"REDIS_URL": "redis://env", "REDIS_TLS": "maybe", "REDIS_TTL": "1h"}))
	must(t, err)
	if o.URL != "" || o.TTL != time.Hour {
		t.Fatalf("got URL %q and TTL %v; want no URL and 1h", o.URL, o.TTL)
	}
}

func TestOptionsFromEnv_names_all_malformed_variables_but_no_values(t *testing.T) {
	t.Parallel()
	_, err := OptionsFromEnv(Options{}, env(map[string]string{
		"REDIS_TLS": "C4n4ry", "REDIS_TTL": "C4n4ry", "REDIS_MAX_CONFIG_BYTES": "C4n4ry", "REDIS_NEAR_CACHE_BYTES": "", "REDIS_SLOW_THRESHOLD": "5",
	}))
	if !errors.Is(err, ErrInvalidOptions) {
		t.Fatalf("got %v; want ErrInvalidOptions", err)
	}
	text := err.Error()
	for _, name := range []string{"REDIS_TLS ", "REDIS_TTL ", "REDIS_MAX_CONFIG_BYTES ", "REDIS_SLOW_THRESHOLD "} {
		if !strings.Contains(text, name) {
			t.Errorf("got %v; want it to name %s", err, name)
		}
	}
	if strings.Contains(text, "C4n4ry") || strings.Contains(text, "NEAR_CACHE") {
		t.Errorf("got %v; want no values and no valid variables", err)
	}
}

func TestOptionsFromEnv_reads_keys_from_one_of_two_variables(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(file, []byte(encoded(testKey("f"))), 0o600))
	const list, inFile = "REDIS_ENCRYPTION_KEYS", "REDIS_ENCRYPTION_KEYS_FILE"
	o, err := OptionsFromEnv(Options{}, env(map[string]string{inFile: file}))
	if err != nil || !slices.Equal(o.Keys.IDs(), []string{"f"}) {
		t.Errorf("got %v, %v; want the key f from the file", o.Keys, err)
	}
	inCode := Options{Keys: ringWithIDs(t, "code")}
	o, err = OptionsFromEnv(inCode, env(map[string]string{list: "bad"}))
	if err != nil || o.Keys != inCode.Keys {
		t.Errorf("got %v, %v; want the keys set in code", o.Keys, err)
	}
	for _, bad := range []map[string]string{
		{list: "bad"},
		{list: encoded(testKey("a")) + "," + encoded(testKey("a"))},
		{inFile: file + "-missing"},
		{list: encoded(testKey("a")), inFile: file},
	} {
		o, err := OptionsFromEnv(Options{}, env(bad))
		wantError(t, fmt.Sprint(bad), err, ErrInvalidOptions, list)
		if o.Keys != nil {
			t.Errorf("%s: got %v; want no keys", bad, o.Keys)
		}
	}
}

// Passwords may contain any character, so only a line break at the end is removed. If Redis rejects
// a password with quotes or blanks around it, the error says so.
func TestPassword_errors_mention_quotes_and_blanks_around_it(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	server.RequireAuth("secret")
	quoted := newServer(t)
	quoted.RequireAuth(`"secret"`)
	check := func(addr, password string) error {
		variables := map[string]string{"REDIS_URL": "redis://" + addr, "REDIS_PASSWORD": password}
		o, err := OptionsFromEnv(quiet(), env(variables))
		must(t, err)
		return connect(t, o).Check(t.Context())
	}
	for _, password := range []string{"secret", "secret\n", "secret\r\n"} {
		if err := check(server.Addr(), password); err != nil {
			t.Errorf("%q: got %v; want nil", password, err)
		}
	}
	if err := check(quoted.Addr(), `"secret"`); err != nil {
		t.Errorf("password with quotes: got %v; want nil", err)
	}
	for _, password := range []string{`"secret"`, "'secret'", " secret", "secret\t"} {
		err := check(server.Addr(), password)
		if !errors.Is(err, ErrDenied) || !strings.Contains(err.Error(), "quote or white space") ||
			!strings.Contains(err.Error(), "REDIS_PASSWORD") || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v; want the quote or white space, and the variable", password, err)
		}
	}
}

func TestOptionsFromEnv_turns_TLS_on_for_Compozys_variable(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		theirs, ours string
		inCode, want TLSMode
		isMalformed  bool
	}{
		{theirs: "true", want: TLSOn},
		{theirs: "1", want: TLSOn},
		{theirs: "false"},
		{theirs: "yes", isMalformed: true},
		{theirs: "true", ours: "false", want: TLSOff},
		{theirs: "yes", ours: "true", want: TLSOn},
		{theirs: "true", inCode: TLSOff, want: TLSOff},
	} {
		variables := env(map[string]string{"REDIS_TLS_ENABLED": test.theirs, "REDIS_TLS": test.ours})
		got, err := OptionsFromEnv(Options{TLS: TLSOptions{Mode: test.inCode}}, variables)
		if got.TLS.Mode != test.want || (err != nil) != test.isMalformed {
			t.Errorf("%+v: got the mode %v and the error %v", test, got.TLS.Mode, err)
		}
	}
}

func TestOptionsFromEnv_rejects_a_REDIS_DB_that_is_meant_for_REDIS_URL(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		inCode, url, database string
		isRejected            bool
	}{
		{url: "redis://h", database: "3", isRejected: true},
		{url: "redis://h/", database: "10", isRejected: true},
		{url: "redis+sentinel://h/main", database: "3", isRejected: true},
		{url: "unix:///redis.sock", database: "3", isRejected: true},
		{inCode: "redis://h", url: "redis://h", database: "3", isRejected: true},
		{url: "redis://h", database: "0"},
		{url: "redis://h"},
		{url: "redis://h/0", database: "3"},
		{url: "redis://h?db=1", database: "3"},
		{url: "embedded://", database: "3"},
		{inCode: "redis://other", url: "redis://h", database: "3"},
	} {
		_, err := OptionsFromEnv(Options{URL: test.inCode}, env(map[string]string{"REDIS_URL": test.url, "REDIS_DB": test.database}))
		if test.isRejected {
			wantError(t, fmt.Sprintf("%+v", test), err, ErrInvalidOptions, "REDIS_DB", "put the number into REDIS_URL")
		} else if err != nil {
			t.Errorf("%+v: got %v; want no error", test, err)
		}
	}
}

func TestSentinelMaster_does_not_replace_the_number_of_a_database(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/3", "/3/"} {
		err := Options{URL: "redis+sentinel://h" + path, SentinelMaster: "main"}.Validate()
		wantError(t, path, err, ErrInvalidOptions, "/main/3 for database 3", "/main/0")
	}
	for path, master := range map[string]string{"": "main", "/0": "main", "/old": "main", "/old/3": "main", "/3?db=1": "main", "/3": "3"} {
		if err := (Options{URL: "redis+sentinel://h" + path, SentinelMaster: master}).Validate(); err != nil {
			t.Errorf("%q with the master %s: got %v; want no error", path, master, err)
		}
	}
}
