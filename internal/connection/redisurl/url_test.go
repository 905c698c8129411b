package redisurl

import (
	"net/url"
	"reflect"
	"strings"
	"testing"
)

func TestParse_reads_every_kind_of_URL(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]Target{
		"redis://localhost":                   {Kind: Standalone, Addrs: []string{"localhost:6379"}},
		" REDIS://localhost:7000/3\n":         {Kind: Standalone, Addrs: []string{"localhost:7000"}, DB: 3, HasDB: true},
		"redis://h/?db=2":                     {Kind: Standalone, Addrs: []string{"h:6379"}, DB: 2, HasDB: true},
		"redis://[::1]:7000":                  {Kind: Standalone, Addrs: []string{"[::1]:7000"}},
		"redis://[fe80::1]":                   {Kind: Standalone, Addrs: []string{"[fe80::1]:6379"}},
		"rediss://h":                          {Kind: Standalone, TLS: true, Addrs: []string{"h:6379"}},
		"redis://u:p%2F%40%3A%25@h":           {Kind: Standalone, Username: "u", Password: "p/@:%", Addrs: []string{"h:6379"}},
		"redis://:a@b:c/d?e#f^@h":             {Kind: Standalone, Password: "a@b:c/d?e#f^", Addrs: []string{"h:6379"}},
		"redis://u:2024#Winter@h":             {Kind: Standalone, Username: "u", Password: "2024#Winter", Addrs: []string{"h:6379"}},
		"redis://u:12345@h":                   {Kind: Standalone, Username: "u", Password: "12345", Addrs: []string{"h:6379"}},
		"redis+sentinel://u:12/ab@h":          {Kind: Sentinel, Username: "u", Password: "12/ab", Addrs: []string{"h:26379"}},
		"redis://h/0":                         {Kind: Standalone, Addrs: []string{"h:6379"}, HasDB: true},
		"redis://u:what?name=1@h":             {Kind: Standalone, Username: "u", Password: "what?name=1", Addrs: []string{"h:6379"}},
		"redis+sentinel://:p@ss/w?rd=1@@h":    {Kind: Sentinel, Password: "p@ss/w?rd=1@", Addrs: []string{"h:26379"}},
		"redis://h?client_name=a%40b":         {Kind: Standalone, Addrs: []string{"h:6379"}, Params: url.Values{"client_name": {"a@b"}}},
		"unix:///run/redis.sock":              {Kind: UnixSocket, Addrs: []string{"/run/redis.sock"}},
		"unix://u:p@/run/a%20b.sock?db=4":     {Kind: UnixSocket, Addrs: []string{"/run/a b.sock"}, DB: 4, HasDB: true, Username: "u", Password: "p"},
		"redis+sentinel://u:p@a,b:7000/m/2":   {Kind: Sentinel, Username: "u", Password: "p", Addrs: []string{"a:26379", "b:7000"}, Name: "m", DB: 2, HasDB: true},
		"redis+sentinel://a?db=7":             {Kind: Sentinel, Addrs: []string{"a:26379"}, DB: 7, HasDB: true},
		"rediss+sentinel://a/m":               {Kind: Sentinel, TLS: true, Addrs: []string{"a:26379"}, Name: "m"},
		"redis+cluster://a:1,[::1]:2,c":       {Kind: Cluster, Addrs: []string{"a:1", "[::1]:2", "c:6379"}},
		"rediss+cluster://a":                  {Kind: Cluster, TLS: true, Addrs: []string{"a:6379"}},
		"embedded://":                         {Kind: Embedded},
		"embedded://tests":                    {Kind: Embedded, Name: "tests"},
		"redis://h?pool_size=5&client_name=a": {Kind: Standalone, Addrs: []string{"h:6379"}, Params: url.Values{"pool_size": {"5"}, "client_name": {"a"}}},
	} {
		if want.Params == nil {
			want.Params = url.Values{}
		}
		got, err := Parse(raw)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v; want %+v", raw, got, err, want)
		}
		if strings.Contains(got.Endpoint(), "@") {
			t.Errorf("%s: got the endpoint %s; want no credentials", raw, got.Endpoint())
		}
	}
}

func TestParse_rejects_invalid_URLs_with_a_remedy_and_without_secrets(t *testing.T) {
	t.Parallel()
	for raw, remedy := range map[string]error{
		"":                                    errScheme,
		"S3CRET:6379":                         errScheme,
		"http://:S3CRET@h":                    errScheme,
		"S3CRET://host":                       errScheme,
		"redis://":                            errHost,
		"redis://:6379":                       errHost,
		"redis://:S3CRET@":                    errHost,
		"redis://:S3CRET":                     errHost,
		"redis://h o":                         errHost,
		"redis://::1:6379":                    errHost,
		"redis://[::1":                        errHost,
		"redis+cluster://a,":                  errHost,
		"redis://a,b":                         errHosts,
		"redis://:S3CRET@h/S3CRET":            errDatabase,
		"redis://h/-1":                        errDatabase,
		"redis://h?db=S3CRET":                 errDatabase,
		"redis+sentinel://a/m/S3CRET":         errDatabase,
		"redis+cluster://a/1":                 errDatabase,
		"redis://h?a=%S3CRET":                 errEncoding,
		"redis://S3CRET:%S3CRET@h":            errEncoding,
		"redis://%S3CRET:p@h":                 errEncoding,
		"redis://:S3CRET@h/0?client_name=a@b": errAt,
		"redis://:S3@CRET@h?db=1&client_name=a@b@c": errAt,
		"redis://h?password=S3@CRET":                errAt,
		"redis://h?client-name=a@b":                 errAt,
		"redis://h/0#a@b":                           errAt,
		"redis+sentinel://:S3CRET@h:26379/m@b/3":    errAt,
		"redis://h:6379?x=a@b":                      errAt,
		"redis+sentinel://a,b/m?client_name=a@b/m":  errAt,
		"unix:///a.sock?client_name=a@/b.sock":      errAt,
		"unix://":                                   errPath,
		"unix://S3CRET/path":                        errPath,
		"redis+cluster://a:6379:S3CRET":             errHost,
	} {
		if got, err := Parse(raw); err != remedy { //nolint:errorlint // the very same error, which quotes nothing
			t.Errorf("%s: got %+v, %v; want %v", raw, got, err, remedy)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, raw := range []string{
		"redis://:a@CANARY@host:x", "redis://u:p@h:1/2?db=3", "redis+sentinel://a,b/m", "redis+cluster://[::1]:1,b", "embedded://x",
		"unix://u:p@/a?db=1", "rediss://h?max_retries=0",
	} {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		got, err := Parse(raw)
		if err == nil && got.Kind != Embedded && (len(got.Addrs) == 0 || got.Addrs[0] == "" || got.DB < 0) {
			t.Errorf("%q: got %+v", raw, got)
		}
	})
}
