package screen

import (
	"os"
	"syscall"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestNew_follows_TERM_and_NO_COLOR(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	testinfra.Must(t, err)
	defer terminal.Close()
	for _, test := range []struct {
		term, noColor     string
		isTable, hasColor bool
	}{
		{term: "xterm", isTable: true, hasColor: true},
		{term: "xterm", noColor: "1", isTable: true},
		{term: "dumb"},
	} {
		t.Setenv("TERM", test.term)
		t.Setenv("NO_COLOR", test.noColor)
		if s := New(terminal, Options{}); s.IsTable() != test.isTable || s.color != test.hasColor {
			t.Errorf("got a table: %t, and color: %t; want %+v", s.IsTable(), s.color, test)
		}
	}
}
