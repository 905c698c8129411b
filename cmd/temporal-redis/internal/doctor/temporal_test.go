package doctor

import (
	"fmt"
	"strings"
	"testing"
)

func TestDoctor_names_the_pollers_that_an_old_server_needs(t *testing.T) {
	t.Parallel()
	for version, isOld := range map[string]bool{"1.29.1": true, "1.30.4": true, "1.31.0": false, "1.100.0": false, "2.0.0": false, "": false} {
		d := new(doctorCommand)
		checkPollers(d, version)
		if got := fmt.Sprint(d.findings); strings.Contains(got, "MaxConcurrentActivityTaskPollers to 8") != isOld {
			t.Errorf("Temporal %q: got %s; want advice: %t", version, got, isOld)
		}
	}
}
