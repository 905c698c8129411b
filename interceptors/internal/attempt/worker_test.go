package attempt

import (
	"log/slog"
	"strings"
	"testing"

	"go.temporal.io/api/serviceerror"
)

func TestWorker_logs_the_remedy_that_fits_a_rejected_update(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		rejection      error
		want, unwanted string
	}{
		"unimplemented": {rejection: serviceerror.NewUnimplemented("no"), want: "proxy", unwanted: "permission"},
		"denied":        {rejection: serviceerror.NewPermissionDenied("no", ""), want: "permission", unwanted: "1.28.1"},
		"invalid":       {rejection: serviceerror.NewInvalidArgument("no"), want: "correct the option", unwanted: "permission"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log strings.Builder
			w := &Worker{options: Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
			w.logRejectionByTemporal(test.rejection)
			if got := log.String(); !strings.Contains(got, test.want) || strings.Contains(got, test.unwanted) {
				t.Errorf("got the log %q; want %q in it, and not %q", got, test.want, test.unwanted)
			}
		})
	}
}
