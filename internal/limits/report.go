package limits

import (
	_ "embed" // of the script

	"github.com/redis/go-redis/v9"
)

// revision tells the reports of this version from those of 0.5.0, which have none.
const revision = 1

// report is what a process stores about itself.
type report struct {
	Revision int              `json:"revision,omitempty"`
	Process  string           `json:"process"`
	Limits   map[string]usage `json:"limits"` // by ID.String
}

// usage is what a process reports about one name.
type usage struct {
	Base    Values `json:"base,omitzero"`
	Uses    Values `json:"uses,omitzero"`
	Waiters int    `json:"waiters,omitempty"`
	Oldest  millis `json:"oldest,omitempty"` // when the oldest waiter began to wait

	Starts     starts   `json:"starts,omitempty"`
	Identities []string `json:"identities,omitempty"` // of the process's pollers
}

//go:embed report.lua
var reportSource string

var storeReport = redis.NewScript(reportSource)
