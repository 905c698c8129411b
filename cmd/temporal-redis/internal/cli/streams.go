package cli

import (
	"fmt"
	"io"
	"log/slog"
)

// Streams are the standard output and the standard error of the program.
type Streams struct{ Out, Err io.Writer }

// Warnings returns a logger that writes warnings and errors to the standard error.
func (s Streams) Warnings() *slog.Logger {
	return slog.New(slog.NewTextHandler(s.Err, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// Warn writes a warning to the standard error.
func Warn(s Streams, format string, args ...any) {
	_ = WriteText(s.Err, "warning: "+fmt.Sprintf(format, args...))
}
