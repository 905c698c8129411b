package screen

import (
	"time"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/notifier"
)

// A table shows notices below its rows for as long as they hold. Lines report when an outage begins and when it is over,
// but not when its cause changes.

// maxError is how many bytes of Temporal's error are shown.
const maxError = 200

// noteRedis records the state of Redis. It returns a line if an outage has begun or ended, and else "".
func (s *Screen) noteRedis(outage notifier.Outage) string {
	wasAway := s.outage.Away
	switch {
	case outage.Away && wasAway:
		outage.Since = s.outage.Since
	case outage.Away && outage.Since.IsZero():
		outage.Since = time.Now()
	}
	s.outage = outage

	switch {
	case outage.Away == wasAway:
		return ""
	case outage.Away:
		return s.noticeLine(s.redisNotice())
	}
	return s.noticeLine("Redis is back")
}

// noteTemporal records the error of the last query to Temporal. It returns a line if queries have begun or ceased to
// fail, and else "".
func (s *Screen) noteTemporal(err error) string {
	wasAway := s.temporalNotice != ""
	away := err != nil
	s.temporalNotice = ""
	if away {
		s.temporalNotice = "Temporal unavailable; retrying (" + excerpt.Line(err.Error(), maxError) + ")"
	}

	switch {
	case away == wasAway:
		return ""
	case away:
		return s.noticeLine(s.temporalNotice)
	}
	return s.noticeLine("Temporal is available again")
}

// redisNotice describes an outage of Redis, or is "".
func (s *Screen) redisNotice() string {
	if !s.outage.Away {
		return ""
	}
	since := s.outage.Since.Local().Format("15:04:05 MST")
	return "Redis unavailable since " + since + " " + s.outage.Explain(s.blockedTasks())
}

// blockedTasks returns the number of tasks that are known to wait for Redis or for a lock.
func (s *Screen) blockedTasks() (n int) {
	for _, w := range s.all {
		n += w.TasksBlocked
	}
	if s.options.All { // the board has some of the same workflows
		return n
	}
	for _, w := range s.board.workflows {
		n += w.Summary().TasksBlocked
	}
	return n
}
