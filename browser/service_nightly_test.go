//go:build nightly

package browser

import (
	"context"
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/compozy/temporal-redis/internal/testinfra/servicestack"
)

// Chromium opens six connections to a host, so a page that leaves its streams open hangs after six workflows.
func TestService_follows_ten_workflows_in_a_row(t *testing.T) {
	var s servicestack.Stack
	t.Cleanup(s.Stop)
	respond := make(chan struct{}, 1)
	defer close(respond)
	if err := s.Start(t.Context(), func(context.Context, string) { <-respond }); err != nil {
		t.Fatal(err)
	}
	page := openPage(t, s.URLOf("acme")) // the browser remembers the login
	page.do(chromedp.Navigate(s.URL))

	for i := range 10 {
		sentence := fmt.Sprintf("Sales <b>rose</b> by %d.", i)
		page.run(fmt.Sprintf(`document.querySelector('textarea').value = %q`, sentence+" More follows."))
		page.click("button")
		page.waitForText("#progress", "paragraph-1: RUNNING")
		respond <- struct{}{}
		page.waitForText("#summary", sentence)
		page.waitForText("#progress", "report: SUCCESS")
	}
	page.checkLayouts("service")

	page.run(`watch('beta/1', () => {}).catch(error => { window.rejection = error.message })`)
	page.waitUntil(`window.rejection === 'cannot watch beta/1'`)
	page.click("a")
	page.waitForText("#list", "Ended 10")
}
