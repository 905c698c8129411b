//go:build nightly

package browser

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// startTrouble starts workers and workflows that wait for six different causes.
func startTrouble(t *testing.T, address string, env map[string]string) *worker.Plugin {
	t.Helper()
	gpu := newPlugin(t, env, map[string]worker.Limit{"gpu": {Concurrency: 2}})
	_, stopGPU := startCallWorkers(t, gpu, address, "gpu")
	queues := map[string]worker.Limit{
		"embeddings": {Concurrency: 5, TokensPerMinute: 400_000}, "summaries": {Concurrency: 4, TokensPerMinute: 120_000},
		"translation": {Concurrency: 3}, "email": {Concurrency: 4}, "agents": {Concurrency: 8}, "pdf": {Concurrency: 16},
	}
	plugin := newPlugin(t, env, queues)
	must(t, plugin.PauseLimit(t.Context(), worker.LimitID{Kind: worker.QueueLimit, Name: "email"}, worker.LimitChange{By: "kim", For: time.Hour}))
	start, _ := startCallWorkers(t, plugin, address, append([]string{"trouble"}, slices.Collect(maps.Keys(queues))...)...)

	testinfra.Eventually(t, "the worker of gpu reports", func() bool {
		all, err := plugin.Limits(t.Context())
		return err == nil && slices.ContainsFunc(all, func(l worker.LimitStatus) bool { return l.Name == "gpu" })
	})
	stopGPU()
	must(t, gpu.Close(t.Context()))

	for id, count := range map[string]int{"acme-reindex": 180, "globex-sync": 60, "initech-import": 25} {
		start(id, calls{Count: count, Task: "embed", Queue: "embeddings", Lasts: 7 * time.Second, Tokens: 7000})
	}
	start("digest", calls{Count: 40, Task: "summarize", Queue: "summaries", Lasts: time.Second, Tokens: 1_500_000})
	start("catalog-de", calls{Count: 24, Task: "translate", Queue: "translation", Lasts: time.Second, Backoff: 20 * time.Minute})
	start("newsletter", calls{Count: 30, Task: "send", Queue: "email"})
	start("fine-tune-7", calls{Count: 12, Task: "train", Queue: "gpu"})
	start("research", calls{Count: 90, Task: "ask", Queue: "agents", Provider: "https://api.example.com"})
	start("invoices", calls{Count: 6, Task: "render", Queue: "pdf"})
	return plugin
}

func TestPage_names_each_cause_of_a_wait_and_one_click_shows_who_waits_and_how_long(t *testing.T) {
	address, stop, err := devserver.Shared(t.Context())
	must(t, err)
	t.Cleanup(stop)
	url := redistest.Start(t).URL()
	server := startServe(t, "--redis", url, "--temporal", address)
	plugin := startTrouble(t, address, map[string]string{"REDIS_URL": url})
	browser := openPage(t, server.url)

	for _, c := range []struct{ cause, workflow, note, end, command string }{
		{"debt", "digest", "waiting for limit summaries (out of tokens, resumes in ", "is out of tokens for another ", "resume summaries --clear"},
		{"backoff", "catalog-de", "waiting for limit translation (backing off, resumes in ", "is in backoff for another ", "resume translation --clear"},
		{"pause", "newsletter", "waiting for limit email (paused by kim, resumes in ", "is paused by kim for another ", "resume email"},
		{"dead workers", "fine-tune-7", "No worker polls the task queue gpu", "Nothing starts until a worker of the task queue runs", ""},
		{"account", "research", "waiting for api.example.com", "(output tokens). The backlog drains in about ", ""},
		{"full", "acme-reindex", "waiting for limit embeddings (5 of 5 in use, drains in ", "the backlog drains in about ", "set embeddings N"},
	} {
		t.Run(c.cause, func(t *testing.T) {
			page := &tab{t, browser.ctx, timeout}
			page.setViewport(desktop, 900, "light")
			page.do(chromedp.Navigate(server.url + "/?workflow=" + c.workflow))
			page.waitForText(fmt.Sprintf(`#list [data-key=%q]`, c.workflow), c.note)
			page.waitForText("#reason", c.note)

			page.click("#reason a")
			page.waitForText(`.open [data-key="Waiting"]`, c.workflow)
			page.waitForText(".open .story", c.end)
			if c.command != "" {
				page.waitForText(".open code", "temporal-redis limits "+c.command)
			}
			page.checkLayouts(c.cause)
		})
	}
	if file := os.Getenv("PICTURE"); file != "" {
		browser.click("#limits-headline") // no row is under the pointer
		browser.setViewport(desktop, 580, "light")
		browser.saveScreenshot(file)
	}

	t.Run("twenty limits fit a screen", func(t *testing.T) {
		for i := range 12 { // besides seven task queues and the account
			id := worker.LimitID{Kind: worker.NamedLimit, Name: fmt.Sprint("tenant/", i)}
			must(t, plugin.SetLimit(t.Context(), id, worker.Limit{Concurrency: 3}, worker.LimitChange{By: "alex"}))
		}
		page := &tab{t, browser.ctx, timeout}
		page.setViewport(desktop, 900, "light")
		page.do(chromedp.Navigate(server.url + "/?view=limits"))
		page.waitUntil(`(rows => rows.length === 20 && rows[19].getBoundingClientRect().bottom <= innerHeight)(document.querySelectorAll('article'))`)
		page.checkLayouts("twenty")
	})
}
