package runner

import (
	"errors"
	"fmt"
	"io"
)

// Checklist prints the results of checks.
type Checklist struct {
	Out io.Writer
	Err error // not nil once a check has failed
}

// Check prints a line that starts with "ok" or "FAIL".
func (c *Checklist) Check(ok bool, format string, args ...any) {
	word := "ok"
	if !ok {
		word, c.Err = "FAIL", errors.New("a check failed")
	}
	fmt.Fprintf(c.Out, "%-4s  %s\n", word, fmt.Sprintf(format, args...))
}
