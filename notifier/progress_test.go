package notifier

import "testing"

func TestProgressOf_turns_progress_JSON_into_text_and_counts(t *testing.T) {
	t.Parallel()
	for data, want := range map[string]Progress{
		`{"done":1,"of":5}`:                       {Text: "1 of 5", Done: 1, Total: 5},
		`{"done":3,"total":12,"message":"files"}`: {Text: "3 of 12 files", Done: 3, Total: 12},
		`{"total":12}`:                            {Text: "0 of 12", Done: 0, Total: 12},
		`{"done":7}`:                              {Text: "7", Done: 7, Total: 0},
		`{"done":0.5,"of":1,"text":"uploaded"}`:   {Text: "0.5 of 1 uploaded", Done: 0.5, Total: 1},
		`{"done":1e999,"of":5}`:                   {Text: "1e999 of 5", Done: 0, Total: 5},
		`{"text":"45 packages"}`:                  {Text: "45 packages"},
		`{"page": 3}`:                             {Text: `{"page":3}`},
		`"half"`:                                  {Text: "half"},
		`0.5`:                                     {Text: "0.5"},
		`{"done":{"deep":true}}`:                  {Text: `{"done":{"deep":true}}`},
	} {
		if got := progressOf([]byte(data)); *got != want {
			t.Errorf("%s: got %+v; want %+v", data, got, want)
		}
	}
}
