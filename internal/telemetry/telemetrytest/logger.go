package telemetrytest

import "log/slog"

// LoggerFunc returns a logger that calls onRecord for each record of level Info or higher. Like most handlers, it makes
// one call at a time.
func LoggerFunc(onRecord func()) *slog.Logger {
	return slog.New(slog.NewTextHandler(writerFunc(onRecord), nil))
}

type writerFunc func()

func (f writerFunc) Write(line []byte) (int, error) {
	f()
	return len(line), nil
}
