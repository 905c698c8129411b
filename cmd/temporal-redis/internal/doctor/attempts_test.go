package doctor

import "testing"

func TestIsOldServer_is_true_before_1_28_1(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]bool{"1.27.2": true, "1.28.0": true, "1.28.1": false, "1.29.1-rc": false, "2.0": false, "": false} {
		if got := isOldServer(version); got != want {
			t.Errorf("%q: got %v; want %v", version, got, want)
		}
	}
}
