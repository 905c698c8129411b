package accounts

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"time"
)

func TestRequest_yields_its_turn_if_its_deadline_is_shorter_than_a_call_that_timed_out(t *testing.T) {
	inScene(t, func(s *scene) {
		hanging := s.transport
		hanging.Base = roundTripper(func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		})
		client := http.Client{Transport: hanging, Timeout: time.Minute}
		if response, err := client.Do(request(s.a.activity(s.Context(), normal), "cut off", 10)); err == nil {
			_ = response.Body.Close()
			t.Fatal("got a response")
		}
		s.script(tokens(0))
		s.call(s.a, "first", 10)

		// Half of this timeout outlasts the wait, so only the long duration of calls can move the request back in line.
		timed, cancel := context.WithTimeout(s.Context(), 30*time.Second)
		defer cancel()
		var all sync.WaitGroup
		all.Go(func() { s.want(request(s.a.activity(timed, normal), "late", 1000), 200) })
		s.settle()
		s.call(s.a, "young", 1000)
		all.Wait()
		if s.sentAt("late") < s.sentAt("young") {
			t.Error("the request has stayed first, with less time than a call needs")
		}
	})
}
