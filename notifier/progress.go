package notifier

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"
)

// Progress is the Data of a progress event in human-readable form.
type Progress struct {
	// Text describes the progress. For example, {"done":1,"of":5,"text":"files"} becomes "1 of 5 files". The data may
	// use "total" in place of "of", and "message" in place of "text". Data that is not recognized is shown as JSON.
	Text string `json:"text"`
	// Done and Total are 0 if unknown.
	Done  float64 `json:"done,omitempty"`
	Total float64 `json:"total,omitempty"`
}

func progressOf(data json.RawMessage) *Progress {
	var text string
	if err := json.Unmarshal(data, &text); err == nil {
		return &Progress{Text: text}
	}

	var fields struct {
		Done, Total, Of json.Number
		Text, Message   string
	}
	err := json.Unmarshal(data, &fields)
	total := cmp.Or(fields.Total, fields.Of)
	text = cmp.Or(fields.Text, fields.Message)
	hasKnownField := fields.Done != "" || total != "" || text != ""
	if err != nil || !hasKnownField {
		var plain bytes.Buffer
		_ = json.Compact(&plain, data) // publishers check that it is JSON
		return &Progress{Text: plain.String()}
	}

	p := &Progress{Done: finite(fields.Done), Total: finite(total)}
	count := string(fields.Done)
	if p.Total != 0 {
		count = cmp.Or(count, "0") + " of " + string(total)
	}
	p.Text = strings.TrimSpace(count + " " + text)
	return p
}

// finite returns a number, or 0 if there is none or a float64 cannot hold it.
func finite(n json.Number) float64 {
	f, err := n.Float64()
	if err != nil {
		return 0
	}
	return f
}
