package limitadmin

import (
	"encoding/json"
	"strings"

	"github.com/compozy/temporal-redis/internal/limits"
)

// parseReport decodes a stored report. With ids, it decodes only their usages, which it finds by their JSON keys. Decoding
// all reports of 300 workers with 1,000 names each takes over a second, and a command that names a limit needs one name.
func parseReport(text string, ids []limits.ID) (r limits.Report, ok bool) {
	head, usages, hasUsages := strings.Cut(text, `,"limits":`) // JSON escapes each quote in a name, so no name can match
	if len(ids) == 0 || !hasUsages {
		err := json.Unmarshal([]byte(text), &r)
		return r, err == nil
	}

	err := json.Unmarshal([]byte(head+"}"), &r)
	r.Limits = make(map[string]limits.Usage)
	for _, id := range ids {
		key, _ := json.Marshal(id.String()) // a string can always be encoded
		value, found := strings.CutPrefix(usages, "{"+string(key)+":")
		if !found {
			_, value, found = strings.Cut(usages, "},"+string(key)+":")
		}
		var u limits.Usage
		if found && json.NewDecoder(strings.NewReader(value)).Decode(&u) == nil {
			r.Limits[id.String()] = u
		}
	}
	return r, err == nil
}
