package activitytask

import "time"

// When a worker stops, waits inside an activity's code have to end early enough for the code to return, and for its
// failure to be reported. Otherwise the activity stays started until it times out.

const (
	// maxStopGrace is the longest grace period for a wait while the worker stops. It is a third of the plugin's default
	// stop timeout.
	maxStopGrace = 10 * time.Second
	// maxReportTime is the most time that is reserved at the end of the stop timeout for reporting an attempt's result.
	maxReportTime = time.Second
)

// NoteStop reports that the worker starts to stop.
func (w *Worker) NoteStop() {
	now := time.Now()
	w.stoppedAt.CompareAndSwap(nil, &now)
}

func (w *Worker) isStopping() bool { return w != nil && w.stoppedAt.Load() != nil }

// GraceLeft returns how much longer waits may continue while the worker stops. The grace period starts with the stop, and lasts
// for a third of the stop timeout, or 10 s if that is shorter. Call GraceLeft when the SDK has reported the stop. w may be nil.
func (w *Worker) GraceLeft() time.Duration {
	if w == nil {
		return maxStopGrace
	}
	return w.stopGrace() - w.sinceStop()
}

// GraceFromNow returns how long a wait may continue from now on while the worker stops. Unlike with GraceLeft, a wait
// that starts late in the stop still gets a grace period.
//
// With a stop timeout below 30 s, the grace period is shortened to leave time for the attempt's report. With a longer
// timeout it is never shortened. The SDK stops activities only after local activities, so activities may have much more
// time left than the stop timeout suggests.
func (w *Worker) GraceFromNow() time.Duration {
	if w == nil || w.stopGrace() == maxStopGrace {
		return maxStopGrace
	}
	reportTime := min(w.stopGrace(), maxReportTime)
	return min(w.stopGrace(), w.stopTimeout-reportTime-w.sinceStop())
}

func (w *Worker) stopGrace() time.Duration { return min(w.stopTimeout/3, maxStopGrace) }

func (w *Worker) sinceStop() time.Duration {
	if stoppedAt := w.stoppedAt.Load(); stoppedAt != nil {
		return time.Since(*stoppedAt)
	}
	return 0
}
