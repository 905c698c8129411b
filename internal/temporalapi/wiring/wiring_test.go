package wiring

import "testing"

type onlyNamespace struct{}

func (onlyNamespace) TemporalNamespace() string { return "billing" }

func TestResolve_keeps_the_methods_of_a_host_that_lacks_others(t *testing.T) {
	t.Parallel()
	host := Resolve(onlyNamespace{})
	if got := host.TemporalNamespace(); got != "billing" {
		t.Errorf("got the namespace %q; want the host's", got)
	}
	if host.Limits() != nil || host.Accounts() != nil || host.ShowsError(nil) || host.NeverReached(true) != nil || !host.PollsActivities() {
		t.Error("a method that the host lacks does not return its default")
	}
}
