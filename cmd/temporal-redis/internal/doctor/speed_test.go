package doctor

import (
	"strings"
	"testing"
	"time"
)

// The times are from development servers on a busy machine.
func TestDoctor_advises_transferProcessorMaxPollRPS_only_if_that_limit_slows_activities(t *testing.T) {
	t.Parallel()
	const advice = "set history.transferProcessorMaxPollRPS"
	for name, test := range map[string]struct {
		milliseconds []int
		want         string
	}{
		"busy, near the pace":          {[]int{44, 47, 51, 44, 39, 44, 60, 39, 54, 44, 46, 47, 42, 45, 46}, "is busy"},
		"as installed":                 {[]int{24, 21, 87, 95, 104, 104, 92, 102, 107, 96, 100, 102, 100, 95, 103}, advice},
		"with the setting":             {[]int{18, 21, 18, 20, 19, 17, 23, 17, 15, 17, 17, 23, 15, 12, 14}, "takes 17ms, a request"},
		"with the setting, while busy": {[]int{59, 52, 46, 48, 49, 34, 32, 59, 95, 33, 35, 41}, "is busy"},
	} {
		measured := speed{request: time.Millisecond}
		for _, ms := range test.milliseconds {
			measured.steps = append(measured.steps, time.Duration(ms)*time.Millisecond)
		}
		var run doctorCommand
		addSpeed(&run, measured)
		if got := run.findings[0].Text; !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q; want %q", name, got, test.want)
		}
	}
}
