package limits

import (
	_ "embed" // for the Lua script
	"encoding/json"
	"strings"

	"github.com/redis/go-redis/v9"
)

// report is what a process stores about itself.
type report struct {
	Process string           `json:"process"`
	Limits  map[string]usage `json:"limits"` // by ID.String; parseReport needs it to be the last field
}

// usage is what a process reports about one name.
type usage struct {
	Base    Values `json:"base,omitzero"`
	Uses    Values `json:"uses,omitzero"`
	Waiters int    `json:"waiters,omitempty"`
	Oldest  millis `json:"oldest,omitempty"` // when the oldest waiter began to wait

	Starts     starts   `json:"starts,omitempty"`
	Identities []string `json:"identities,omitempty"` // the identities of the process's pollers
}

// parseReport decodes a stored report. With ids, it decodes only their usages, which it finds by their JSON keys. Decoding
// all reports of 300 workers with 1,000 names each takes over a second, and a command that names a limit needs one name.
func parseReport(text string, ids []ID) (r report, ok bool) {
	head, usages, hasUsages := strings.Cut(text, `,"limits":`) // JSON escapes each quote in a name, so no name can match
	if len(ids) == 0 || !hasUsages {
		err := json.Unmarshal([]byte(text), &r)
		return r, err == nil
	}

	err := json.Unmarshal([]byte(head+"}"), &r)
	r.Limits = make(map[string]usage)
	for _, id := range ids {
		key, _ := json.Marshal(id.String()) // a string can always be encoded
		value, found := strings.CutPrefix(usages, "{"+string(key)+":")
		if !found {
			_, value, found = strings.Cut(usages, "},"+string(key)+":")
		}
		var u usage
		if found && json.NewDecoder(strings.NewReader(value)).Decode(&u) == nil {
			r.Limits[id.String()] = u
		}
	}
	return r, err == nil
}

//go:embed report.lua
var reportSource string

var storeReport = redis.NewScript(reportSource)
