package testinfra

import (
	"io"
	"os"
	"sync"
	"testing"
)

// failureLogs has the *failureLog of each running test, by its testing.TB.
var failureLogs sync.Map

// FailureLog returns a writer for output that helps to explain a failure, such as logs and histories. If the test
// fails, the text goes into a file, whose path is the test's last output. That keeps long logs from burying the failure
// message. All calls for one test return the same writer, which is safe for concurrent use. A cleanup that writes to it
// must be registered after the first call.
func FailureLog(tb testing.TB) io.Writer {
	value, existed := failureLogs.LoadOrStore(tb, new(failureLog))
	log, _ := value.(*failureLog)
	if !existed {
		tb.Cleanup(func() {
			failureLogs.Delete(tb)
			if tb.Failed() {
				log.save(tb)
			}
		})
	}
	return log
}

type failureLog struct {
	mu   sync.Mutex
	text []byte
}

func (l *failureLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, p...)
	return len(p), nil
}

func (l *failureLog) save(tb testing.TB) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.text) == 0 {
		return
	}
	file, err := os.CreateTemp("", "temporal-redis-failure-*.log") //nolint:usetesting // the file has to outlive the test
	if err == nil {
		defer file.Close()
		_, err = file.Write(l.text)
	}
	if err != nil {
		tb.Logf("%v; the logs and histories:\n%s", err, l.text)
		return
	}
	tb.Logf("the logs and histories are in %s", file.Name())
}
