//go:build nightly

package browser

import (
	"fmt"
	"testing"

	"github.com/compozy/temporal-redis/notifier"
)

// batch publishes 17 minutes of 300 tasks behind a limit of 5. The log keeps only the last of their events.
func (s *scene) batch() *story {
	w := s.start("reindex", "embed", "", 1020)
	name := func(i int) string { return fmt.Sprint("embed-", i) }
	for i := range 300 {
		w.task(0, name(i), 0, notifier.StatusPending, "")
		w.publish(0, notifier.Event{
			TaskID: name(i), Attempt: 1, Status: notifier.StatusWaiting, Reason: "lock", Wait: &notifier.Wait{Lock: "anthropic", Places: 5},
		})
	}
	for i := range 219 {
		at := float64(4 * i)
		w.task(at, name(i), 1, notifier.StatusRunning, "")
		switch {
		case i < 211:
			w.task(at+20, name(i), 1, notifier.StatusSuccess, "").task(at+20, name(i), 0, notifier.StatusSuccess, "")
		case i < 214:
			w.task(at+20, name(i), 0, notifier.StatusFailed, "too long")
		}
	}
	return w
}

func TestPage_folds_a_batch(t *testing.T) {
	s := newScene(t)
	w := s.batch()
	page := openPage(t, s.serve().url+"/?workflow=reindex")
	page.setViewport(desktop, 900, "light")
	page.waitForText("#batch", "211 done, 5 running, 81 waiting for anthropic, 3 failed\n214 of 300 finished, 12 per minute so far")
	page.waitForText("#list", "81 tasks waiting for limit anthropic")
	page.waitForText("#filters", "All1\nWaiting1")
	page.waitUntil(`[...document.querySelectorAll('#tasks tbody .status')].map(s => s.textContent[0]).join('') === 'FFFRRRRRWS'`)
	page.waitForText(".fold", ">17m")
	page.checkLayouts("batch")

	page.click(".fold:last-child button")
	page.waitUntil(`document.querySelectorAll('#tasks tbody tr').length === 10 + 211`)
	page.waitForText(".fold + tr:not(.fold) td:nth-child(5)", "unknown") // how long embed-0 ran

	page.run(`window.drawn = 0;
		const create = document.createElement.bind(document);
		document.createElement = name => { if (name === 'tr') window.drawn++; return create(name) }`)
	w.task(1000, "embed-214", 0, notifier.StatusSuccess, "")
	page.waitForText("#batch", "212 done, 4 running")
	if drawn := get[int](page, `window.drawn`); drawn >= 211 {
		t.Errorf("got %d rows drawn after a change of one; want none of those that are done", drawn)
	}
}

func TestPage_folds_workflows_with_the_same_error(t *testing.T) {
	s := newScene(t)
	for i := range 6 {
		text := fmt.Sprintf(`POST "https://api.example.com/v1": 400 {"error":{"message":"prompt is too long: %d tokens"}}`, 200_000+i)
		w := s.start(fmt.Sprint("summary-", i), "agent", "", float64(100+i))
		for attempt := range int32(3) {
			w.task(1, "describe", attempt+1, notifier.StatusRunning, "").task(1, "describe", attempt+1, notifier.StatusFailed, text)
		}
		w.task(2, "describe", 0, notifier.StatusFailed, text).status(2, notifier.StatusFailed, text)
	}
	page := openPage(t, s.serve().url)
	page.setViewport(desktop, 900, "light")
	page.waitForText("#list", "Needs attention 6\nsummary-0\nFailed\ndescribe: prompt is too long: 200000 tokens")
	page.waitForText("#tasks", "2 earlier attempts failed with the same error")
	page.waitForText(".same", "5 more with this error")
	page.waitUntil(`document.querySelectorAll('#list a').length === 1`)
	page.click(".same")
	page.click("#list a[title=summary-5]")
	page.waitForText("#reason", "200005 tokens")
	page.checkLayouts("same-error")
	page.click(".same")
	page.waitUntil(`document.querySelectorAll('#list a').length === 1`)
}
