// Package redisurl parses Redis URLs, in the formats that package redisstate documents.
package redisurl

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"regexp"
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
	Name               string   // the name of the master that the sentinels watch, or of the embedded Redis
	DB                 int
	HasDB              bool // the URL names a database, which may be 0
	Username, Password string
	Params             url.Values // the query parameters, except for db
}

// scheme holds the settings that a URL's scheme implies.
type scheme struct {
	kind        Kind
	tls         bool
	defaultPort string
}

var schemes = map[string]scheme{
	"redis":           {kind: Standalone, defaultPort: "6379"},
	"rediss":          {kind: Standalone, defaultPort: "6379", tls: true},
	"redis+sentinel":  {kind: Sentinel, defaultPort: "26379"},
	"rediss+sentinel": {kind: Sentinel, defaultPort: "26379", tls: true},
	"redis+cluster":   {kind: Cluster, defaultPort: "6379"},
	"rediss+cluster":  {kind: Cluster, defaultPort: "6379", tls: true},
	"unix":            {kind: UnixSocket},
	"embedded":        {kind: Embedded},
}

// Errors of Parse. They never quote the URL, since any part of a mistyped one may be part of the password.
var (
	errScheme = errors.New("URL has no known scheme; use redis, rediss, unix, redis+sentinel, rediss+sentinel, redis+cluster, rediss+cluster " +
		"or embedded, as in redis://localhost:6379")
	errEncoding = errors.New("URL has a % without two hex digits; write %25 for the character itself")
	errHost     = errors.New("URL has a host that is not like localhost, localhost:6379 or [::1]:6379")
	errHosts    = errors.New("URL has several hosts; use redis+cluster:// or redis+sentinel:// for them")
	errPath     = errors.New("URL needs the absolute path of the socket, for example unix:///run/redis.sock")
	errAt       = errors.New("URL seems to have an @ after its host, so the host is ambiguous; write %40 for that @, or percent-encode the password")
	errDatabase = errors.New("URL has a database that is not a number, or not 0 on a Redis Cluster")
)

// Parse parses a Redis URL. It does not pass the whole URL to net/url, which rejects lists of hosts and some characters
// in passwords, and whose errors would quote the password.
func Parse(raw string) (Target, error) {
	name, rest, _ := strings.Cut(strings.TrimSpace(raw), "://")
	s, known := schemes[strings.ToLower(name)]
	if !known {
		return Target{}, errScheme
	}
	if hasStrayAt(s, rest) {
		return Target{}, errAt
	}
	return parse(s, rest)
}

var (
	// realParameter matches a query that has a name like those of real parameters.
	realParameter = regexp.MustCompile(`(?i)^\?(.*&)?(db|[a-z][\w.-]{2,})=`)
	// realAddress matches an address that continues after its port or its database.
	realAddress = regexp.MustCompile(`:\d{4,5}[/?]|/\d+[?#]`)
)

// hasStrayAt reports whether the last @ of a URL can be behind its hosts, as in host/0?client_name=api@eu. That @ would
// be taken for the end of a password, and all data would go to the host eu. But a password may contain any character
// too. So the text before the @ has to start with a valid address, and to look like a real one or have a real parameter.
func hasStrayAt(s scheme, text string) bool {
	text = text[:max(strings.LastIndexByte(text, '@'), 0)]
	for hasMore := true; hasMore; _, text, hasMore = strings.Cut(text, "@") {
		address := text[:strings.IndexAny(text+"@", "?#@")]
		rest := text[len(address):]
		looksReal := realParameter.MatchString(rest) || realAddress.MatchString(address+rest[:min(len(rest), 1)])
		if _, err := parse(s, address); looksReal && err == nil {
			return true
		}
	}
	return false
}

// parse parses what follows the scheme.
func parse(s scheme, rest string) (Target, error) {
	p, err := split(rest)
	if err != nil {
		return Target{}, err
	}

	t := Target{Kind: s.kind, TLS: s.tls, Username: p.user, Password: p.password, Params: p.params}
	database := p.path
	switch t.Kind {
	case Embedded:
		t.Name = p.hosts
	case UnixSocket:
		t.Addrs, err = parseSocket(p)
		database = ""
	case Sentinel:
		t.Addrs, err = parseHosts(p.hosts, s)
		t.Name, database, _ = strings.Cut(p.path, "/")
	case Standalone, Cluster:
		t.Addrs, err = parseHosts(p.hosts, s)
	}
	if err != nil {
		return Target{}, err
	}

	database = cmp.Or(t.Params.Get("db"), strings.Trim(database, "/"))
	t.Params.Del("db")
	t.HasDB = database != ""
	t.DB, err = parseDatabase(cmp.Or(database, "0"), t.Kind)
	if err != nil {
		return Target{}, err
	}
	return t, nil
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

// parts are the decoded parts of user:password@hosts/path?params.
type parts struct {
	user, password, hosts, path string
	params                      url.Values
}

func split(text string) (parts, error) {
	var user, password string
	if login, rest, ok := strings.CutLast(text, "@"); ok { // split at the last @, because the password may contain one too
		user, password, _ = strings.Cut(login, ":")
		text = rest
	}
	text, query, _ := strings.Cut(text, "?")
	hosts, path, _ := strings.Cut(text, "/")

	user, userErr := url.PathUnescape(user)
	password, passwordErr := url.PathUnescape(password)
	path, pathErr := url.PathUnescape(path)
	params, queryErr := url.ParseQuery(query)
	if errors.Join(userErr, passwordErr, pathErr, queryErr) != nil {
		return parts{}, errEncoding
	}
	return parts{user: user, password: password, hosts: hosts, path: path, params: params}, nil
}

func parseSocket(p parts) ([]string, error) {
	if p.hosts != "" || p.path == "" {
		return nil, errPath
	}
	return []string{"/" + p.path}, nil
}

// parseHosts returns host:port for each of the hosts, which are separated by commas.
func parseHosts(hosts string, s scheme) ([]string, error) {
	var addrs []string
	for host := range strings.SplitSeq(hosts, ",") {
		addr, err := parseHost(host, s.defaultPort)
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, addr)
	}
	if s.kind == Standalone && len(addrs) > 1 {
		return nil, errHosts
	}
	return addrs, nil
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

func parseDatabase(text string, kind Kind) (int, error) {
	const bits = 31 // so that it fits an int on every machine
	db, err := strconv.ParseUint(text, 10, bits)
	if err != nil || (kind == Cluster && db != 0) {
		return 0, errDatabase
	}
	return int(db), nil
}
