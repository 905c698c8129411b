package doctor

import (
	"context"
	"testing"
)

func TestExtension_fails_only_for_a_broken_server_or_an_interrupted_command(t *testing.T) {
	t.Parallel()
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	for name, test := range map[string]struct {
		ctx   context.Context
		found severity
		want  status
	}{
		"no problem":  {t.Context(), none, statusOK},
		"not checked": {t.Context(), unchecked, statusWarn},
		"limited":     {t.Context(), limited, statusWarn},
		"broken":      {t.Context(), broken, statusFail},
		"interrupted": {interrupted, unchecked, statusFail},
	} {
		var d doctorCommand
		addExtension(test.ctx, &d, problem{severity: test.found})
		if got := d.findings[0]; got.Status != test.want {
			t.Errorf("%s: got %+v; want %s", name, got, test.want)
		}
	}
}
