package clients

import (
	"net/http"

	"github.com/google/go-github/v92/github"
	"golang.org/x/oauth2"

	temporalredis "github.com/compozy/temporal-redis"
)

// GitHub returns a client for an installation or a user, whose tokens may rotate.
func GitHub(owner string, tokens oauth2.TokenSource, options ...github.ClientOptionsFunc) (*github.Client, error) {
	transport := &temporalredis.Transport{
		Base:    &oauth2.Transport{Source: tokens},
		Account: func(*http.Request) string { return owner },
	}
	// With its own check, the client would fail calls instead of letting them wait.
	return github.NewClient(append(options, github.WithTransport(transport), github.WithDisableRateLimitCheck())...)
}
