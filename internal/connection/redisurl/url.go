// Package redisurl parses the URLs of Redis deployments that package redisstate documents.
package redisurl

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"strconv"
	"strings"
)

// Kind is the kind of deployment.
type Kind string

// Kinds of deployments. Embedded is a Redis inside this process.
const (
	Standalone Kind = "standalone"
	UnixSocket Kind = "unix"
	Sentinel   Kind = "sentinel"
	Cluster    Kind = "cluster"
	Embedded   Kind = "embedded"
)

// Target is a parsed URL.
type Target struct {
	Kind               Kind
	TLS                bool
	Addrs              []string // host:port, or the path of the unix socket
	Name               string   // of the master that the sentinels watch, or of the embedded Redis
	DB                 int
	Username, Password string
	Params             url.Values // the other parameters
}

// schemes are the supported schemes.
var schemes = map[string]struct {
	kind Kind
	tls  bool
	port string
}{
	"redis":           {Standalone, false, "6379"},
	"rediss":          {Standalone, true, "6379"},
	"unix":            {UnixSocket, false, ""},
	"redis+sentinel":  {Sentinel, false, "26379"},
	"rediss+sentinel": {Sentinel, true, "26379"},
	"redis+cluster":   {Cluster, false, "6379"},
	"rediss+cluster":  {Cluster, true, "6379"},
	"embedded":        {Embedded, false, ""},
}

// Errors of Parse. They never quote the URL, since any part of a mistyped one may be of the password.
var (
	errScheme = errors.New("URL has no known scheme; use redis, rediss, unix, redis+sentinel, rediss+sentinel, redis+cluster, rediss+cluster " +
		"or embedded, as in redis://localhost:6379")
	errEncoding = errors.New("URL has a % without two hex digits; write %25 for the character itself")
	errHost     = errors.New("URL has a host that is not like localhost, localhost:6379 or [::1]:6379")
	errHosts    = errors.New("URL has several hosts; use redis+cluster:// or redis+sentinel:// for them")
	errPath     = errors.New("URL needs the absolute path of the socket, for example unix:///run/redis.sock")
	errDatabase = errors.New("URL has a database that is not a number, or not 0 on a Redis Cluster")
)

// Parse parses a URL. It uses net/url only for parts, because that accepts neither several hosts nor
// all characters in passwords, and its errors quote them.
func Parse(raw string) (Target, error) {
	name, rest, _ := strings.Cut(strings.TrimSpace(raw), "://")
	scheme, known := schemes[strings.ToLower(name)]
	if !known {
		return Target{}, errScheme
	}
	t := Target{Kind: scheme.kind, TLS: scheme.tls}
	at := strings.LastIndexByte(rest, '@') // the password may contain others
	user, password, _ := strings.Cut(rest[:max(at, 0)], ":")
	rest, query, _ := strings.Cut(rest[at+1:], "?")
	hosts, path, _ := strings.Cut(rest, "/")
	var errs [4]error
	t.Username, errs[0] = url.PathUnescape(user)
	t.Password, errs[1] = url.PathUnescape(password)
	path, errs[2] = url.PathUnescape(path)
	t.Params, errs[3] = url.ParseQuery(query)
	if errors.Join(errs[:]...) != nil {
		return Target{}, errEncoding
	}
	switch t.Kind {
	case Embedded:
		t.Name = hosts
	case UnixSocket:
		if hosts != "" || path == "" {
			return Target{}, errPath
		}
		t.Addrs = []string{"/" + path}
		path = "" // it names no database
	default:
		for host := range strings.SplitSeq(hosts, ",") {
			addr, err := parseHost(host, scheme.port)
			if err != nil {
				return Target{}, err
			}
			t.Addrs = append(t.Addrs, addr)
		}
	}
	if t.Kind == Standalone && len(t.Addrs) > 1 {
		return Target{}, errHosts
	}
	if t.Kind == Sentinel {
		t.Name, path, _ = strings.Cut(path, "/")
	}
	db, err := strconv.ParseUint(cmp.Or(t.Params.Get("db"), strings.Trim(path, "/"), "0"), 10, 31)
	if err != nil || t.Kind == Cluster && db != 0 {
		return Target{}, errDatabase
	}
	t.DB = int(db)
	t.Params.Del("db")
	return t, nil
}

// parseHost returns host:port for a host with or without a port.
func parseHost(host, defaultPort string) (string, error) {
	u, err := url.Parse("redis://" + host)
	if err != nil || u.Host != host || u.Hostname() == "" {
		return "", errHost
	}
	ipv6 := strings.Contains(u.Hostname(), ":")
	if ipv6 && !strings.HasPrefix(host, "[") {
		return "", errHost
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPort)), nil
}

// Endpoint returns the address without credentials.
func (t Target) Endpoint() string {
	addrs := strings.Join(t.Addrs, ",")
	switch t.Kind {
	case UnixSocket:
		return "unix://" + addrs
	case Embedded:
		return "embedded://" + t.Name
	case Sentinel:
		return addrs + "/" + t.Name
	}
	return addrs
}
