package clients

import (
	"net/http"

	temporalredis "github.com/compozy/temporal-redis"
)

// ForEachMethod returns a client for an API that limits each path separately, as Slack's does.
func ForEachMethod(workspace string) *http.Client {
	return &http.Client{Transport: &temporalredis.Transport{
		Account: func(r *http.Request) string { return workspace + r.URL.Path },
	}}
}
