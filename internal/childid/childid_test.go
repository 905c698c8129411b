package childid

import "testing"

func TestIsGenerated_only_for_a_run_id_and_a_number(t *testing.T) {
	t.Parallel()
	const run = "0198c1de-7a3d-7e62-9c48-d2e6f1a7b305"
	for id, want := range map[string]bool{
		run + "_5": true, run + "_1024": true,
		"": false, run: false, run + "_": false, run + "_5/letter": false, run + "_5\n": false, "acme/" + run + "_5": false,
	} {
		if got := IsGenerated(id); got != want {
			t.Errorf("%q: got %t; want %t", id, got, want)
		}
	}
}
