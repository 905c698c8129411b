package manual

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// promise ties a bullet under "Promises" in docs/ to its test.
type promise struct {
	page string // words that only this bullet has
	test string // the start of the line "// Promise: ..." above the test
}

var promises = []promise{
	// configs.md
	{"the JSON value that you saved", "A read by reference returns exactly"},
	{"open workflow has used", "What an open workflow has used or received does not expire"},
	{"overwrite a config", "Overwritten content stays readable"},
	{"in memory", "Workers serve referenced content"},

	// deploying.md
	{"planned failover", "The commands of a planned"},
	{"the new master", "No client reads from the old master"},

	// events.md and reference/events.md
	{"in the order", "Subscribers get the events of a workflow in the order"},
	{"each event once", "Subscribers get each event once"},
	{"gap event", "Subscribers that miss events"},
	{"Publishing", "Publishing does not block"},
	{"final event", "The final event of a run"},
	{"newest run", "The newest run"},
	{"Failed workflows", "Failed workflows stay"},

	// holds.md and reference/holds.md
	{"exclude each other", "RunLocked and WithLock"},
	{"death of all workers", "A hold survives"},
	{"same results and cancellations", "The function of a hold sees"},
	{"activities inside have closed", "A release waits for the activities inside"},
	{"a minute at most", "A release waits a minute at most"},
	{"a new activity's code starts", "A new activity inside RunLocked"},
	{"within 90 s", "The hold of a workflow that has closed"},
	{"never silent", "A lost lock of RunLocked"},
	{"the same token", "All activities of one hold"},
	{"adds no events", "Waiting for a hold"},

	// locks.md and reference/locks.md
	{"one holder", "Two leases of a resource"},
	{"at most n", "A limit of n"},
	{"expired lock", "A lease ends before"},
	{"load balancer", "A lease is kept"},
	{"higher fencing token", "Fences rise"},
	{"by priority", "The waiters of a worker"},
	{"eventually gets", "No process starves"},
	{"holds no permit", "An activity holds no permit"},
	{"within about 30 s", "The holder of a lock or of a permit by name is canceled"},

	// memory.md
	{"so that activities keep running", "Old events are dropped so that activities keep running"},
	{"would make Redis evict", "A write that would make Redis evict keys is rejected"},
	{"Packing", "Packing changes nothing"},
	{"order shown above", "Events are dropped in order"},
	{"never deletes", "Only the plugin's own events"},

	// outages.md and reference/outages.md
	{"without the plugin", "While Redis"},
	{"instead of failing", "An outage fails no activity"},
	{"attempts or timeouts", "An outage uses none"},
	{"slots", "Activities that wait take no slot"},
	{"the plugin's stores", "Calls of the plugin's stores"},
	{"too large for history", "A payload"},
	{"one master of a Cluster", "While one master of a Cluster"},
	{"take over", "A worker that stops"},
	{"within a second", "Workers notice within a second"},
	{"Signals", "Signals, queries"},
	{"same retries and backoffs", "After a wait, an activity"},
	{"retry policy", "No worker runs your code more often"},
	{"canceled or terminated", "The code of an activity that was canceled"},

	// providers.md and reference/transport.md
	{"Sporadic 429s", "Sporadic errors"},
	{"all workers slow down together", "A real limit"},
	{"After a 503", "After a 503"},
	{"A wait for a provider", "A wait for a provider"},
	{"that are in line", "A worker sends the requests"},
	{"not starved", "A large request"},
	{"Whatever the headers say", "Whatever the headers say"},
	{"never makes an API request fail", "Redis fails no request"},
	{"No credential", "No credential"},

	// queue-limits.md
	{"backlog", "The backlog of a queue limit"},
	{"in debt", "Nothing starts under a limit"},

	// security.md
	{"certificate", "New connections use the certificate"},
}

func TestEveryPromiseOfThePagesHasATest(t *testing.T) {
	t.Parallel()
	bullets, tested := promisesOfPages(t), promisesOfTests(t, func(string) bool { return true })
	for _, p := range promises {
		if !slices.ContainsFunc(tested, p.isShownBy) {
			t.Errorf("no test has a line \"// Promise: %s\"", p.test)
		}
		if others := slices.DeleteFunc(slices.Clone(bullets), p.isMadeBy); len(bullets)-len(others) != 1 {
			t.Errorf("%d promises in docs/ have the words %q; want 1", len(bullets)-len(others), p.page)
		}
	}
	for _, bullet := range bullets {
		if !slices.ContainsFunc(promises, func(p promise) bool { return p.isMadeBy(bullet) }) {
			t.Errorf("docs/ promises %q; add it to the table, with its test", bullet)
		}
	}
	for _, line := range tested {
		if !slices.ContainsFunc(promises, func(p promise) bool { return p.isShownBy(line) }) {
			t.Errorf("a test shows the promise %q; add it to the table and to docs/", line)
		}
	}
}

func TestEveryPromiseHasAQuickTest(t *testing.T) {
	t.Parallel()
	slowTag := regexp.MustCompile(`(?m)^//go:build.* (nightly|failover)`)
	tested := promisesOfTests(t, func(source string) bool { return !slowTag.MatchString(source) })
	for _, p := range promises {
		needsFailover := p.page == "planned failover"
		if !needsFailover && !slices.ContainsFunc(tested, p.isShownBy) {
			t.Errorf("no test of `make test` has a line \"// Promise: %s\"", p.test)
		}
	}
}

func TestGuidesHaveAtMostThreePromises(t *testing.T) {
	t.Parallel()
	for _, page := range docPages(t) {
		isGuide := !strings.HasPrefix(page, "docs/reference/")
		if n := len(promisesOfPage(t, page)); isGuide && n > 3 {
			t.Errorf("%s has %d promises; move all but three to docs/reference/", page, n)
		}
	}
}

func (p promise) isMadeBy(bullet string) bool { return strings.Contains(bullet, p.page) }

func (p promise) isShownBy(line string) bool { return strings.HasPrefix(line, p.test) }

// promisesOfPages returns the bullets under "Promises" of all pages.
func promisesOfPages(t *testing.T) (bullets []string) {
	for _, page := range docPages(t) {
		bullets = append(bullets, promisesOfPage(t, page)...)
	}
	return bullets
}

func promisesOfPage(t *testing.T, page string) []string {
	bullet := regexp.MustCompile(`(?m)^- (.+)$`)
	return captured(bullet, textAt(t, page+"#promises"))
}

// promisesOfTests returns the promises in the comments of test functions, in the selected files.
func promisesOfTests(t *testing.T, selects func(source string) bool) (lines []string) {
	comment := regexp.MustCompile(`(?m)^// Promise: (.+)\n(?:// .*\n)*func Test`)
	for _, file := range filesBelow(t, ".") {
		if strings.HasSuffix(file, "_test.go") && selects(read(t, file)) {
			lines = append(lines, captured(comment, read(t, file))...)
		}
	}
	return lines
}
