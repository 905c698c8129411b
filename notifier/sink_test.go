package notifier

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"
)

// testSink is a sink in memory, with faults that the tests set.
type testSink struct {
	mu      sync.Mutex
	log     map[string][]string // bodies by workflow id
	active  map[string]bool     // the index
	appends []time.Time         // of round trips
	down    error               // returned by all methods
	reject  map[string]error    // by workflow id: returned by append
	once    error               // returned by the next append only
	hang    bool                // no method answers until its context ends

	// loseReply is by workflow id. The next append is executed, the function is called, and the reply is lost.
	loseReply map[string]func()

	hangs map[string]bool // by master, or "index": it does not answer
}

func newTestSink() *testSink {
	return &testSink{
		log: make(map[string][]string), reject: make(map[string]error),
		loseReply: make(map[string]func()), active: make(map[string]bool),
	}
}

// master returns what is before the slash in a workflow id.
func (*testSink) master(workflowID string) string {
	master, _, found := strings.Cut(workflowID, "/")
	if !found {
		return ""
	}
	return master
}

func (s *testSink) append(ctx context.Context, batches []*batch) []appended {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.appends = append(s.appends, time.Now())
	results := make([]appended, len(batches))
	for i, b := range batches {
		results[i].needsListing = len(s.log[b.workflowID]) == 0
		results[i].err = s.appendOne(ctx, b)
		results[i].lastID = int64(len(s.log[b.workflowID]))
	}
	return results
}

func (s *testSink) appendOne(ctx context.Context, b *batch) error {
	if err := s.fault(ctx); err != nil {
		return err
	}
	if err := s.reject[b.workflowID]; err != nil {
		return err
	}
	if err := s.once; err != nil {
		s.once = nil
		return err
	}
	if s.hangs[s.master(b.workflowID)] {
		return s.awaitEnd(ctx)
	}
	for _, e := range b.entries {
		s.log[b.workflowID] = append(s.log[b.workflowID], e.encode())
	}
	if during := s.loseReply[b.workflowID]; during != nil {
		delete(s.loseReply, b.workflowID)
		during()
		return io.ErrUnexpectedEOF
	}
	return nil
}

func (s *testSink) fault(ctx context.Context) error {
	if s.hang {
		return s.awaitEnd(ctx)
	}
	return s.down
}

// awaitEnd waits until ctx ends, like a command without a reply.
func (s *testSink) awaitEnd(ctx context.Context) error {
	s.mu.Unlock()
	defer s.mu.Lock()
	<-ctx.Done()
	return ctx.Err()
}

func (s *testSink) writeIndex(ctx context.Context, listings map[string]listing) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hangs["index"] {
		return s.awaitEnd(ctx)
	}
	for id, l := range listings {
		s.active[id] = l.active
	}
	return nil
}

func (s *testSink) ping(ctx context.Context, workflowID string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hangs[s.master(workflowID)] {
		return s.awaitEnd(ctx)
	}
	return s.fault(ctx)
}

func (s *testSink) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// appended returns the log of a workflow as "task STATUS", "task progress" or "gap n".
func (s *testSink) appended(t *testing.T, workflowID string) []string {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	var events []string
	for _, body := range s.log[workflowID] {
		e, err := decode(body)
		if err != nil {
			t.Fatal(err)
		}
		switch e.Kind {
		case KindGap:
			var gap struct{ Dropped int }
			if err := json.Unmarshal(e.Data, &gap); err != nil {
				t.Fatal(err)
			}
			events = append(events, fmt.Sprint("gap ", gap.Dropped))
		case KindProgress:
			events = append(events, e.TaskID+" progress")
		default:
			events = append(events, e.TaskID+" "+string(e.Status))
		}
	}
	return events
}

// replyError is an error reply of Redis.
type replyError string

func (e replyError) Error() string { return string(e) }
func (replyError) RedisError()     {}
