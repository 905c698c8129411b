package limits

import (
	_ "embed" // for the Lua script

	"github.com/redis/go-redis/v9"
)

// Report is what a process stores about itself.
type Report struct {
	Process string           `json:"process"`
	Limits  map[string]Usage `json:"limits"` // by ID.String; package limitadmin needs it to be the last field
}

// Usage is what a process reports about one name.
type Usage struct {
	Base    Values `json:"base,omitzero"`
	Uses    Values `json:"uses,omitzero"`
	Waiters int    `json:"waiters,omitempty"`
	Oldest  Millis `json:"oldest,omitempty"` // when the oldest waiter began to wait

	Starts     Starts   `json:"starts,omitempty"`
	Identities []string `json:"identities,omitempty"` // the identities of the process's pollers
}

//go:embed report.lua
var reportSource string

var storeReport = redis.NewScript(reportSource)
