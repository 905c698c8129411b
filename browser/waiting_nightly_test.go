//go:build nightly

package browser

import (
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier/web"
)

func contract(ctx workflow.Context) error {
	workflow.SetCurrentDetails(ctx, "waiting for the <b>approval</b>")
	return workflow.ExecuteChildWorkflow(ctx, approval).Get(ctx, nil)
}

func approval(ctx workflow.Context) error {
	workflow.SetCurrentDetails(ctx, "waiting for legal")
	return workflow.Sleep(ctx, time.Hour)
}

func TestPage_says_why_a_workflow_waits_and_leads_to_its_child(t *testing.T) {
	address, stop, err := devserver.Shared(t.Context())
	must(t, err)
	t.Cleanup(stop)
	plugin, c := startWorker(t, redistest.Start(t), address)
	hub, err := plugin.Subscriber(t.Context())
	must(t, err)
	live, err := web.NewHandler(hub, web.Options{Authorize: web.AllowAll})
	must(t, err)
	server := httptest.NewServer(live)
	t.Cleanup(server.Close)
	_, err = c.ExecuteWorkflow(t.Context(), client.StartWorkflowOptions{ID: "contract", TaskQueue: t.Name()}, contract)
	must(t, err)

	page := openPage(t, server.URL+"?workflow=contract")
	page.setViewport(desktop, 900, "light")
	page.waitForText("#details", "waiting for the <b>approval</b>")
	page.checkLayouts("details")
	page.click("#tasks a")
	page.waitForText("#details", "waiting for legal")
}

func TestPage_reports_a_frozen_server_and_recovers(t *testing.T) {
	s := newScene(t)
	order := s.start("order", "Order", "", 1)
	server := s.serve()
	page := openPage(t, server.url+"?workflow=order")
	page.waitForText("#facts", "Running")
	page.run(`new MutationObserver(() => { window.hadBanner = true }).observe(document.getElementById('banner'), { childList: true })`)
	<-time.After(50 * time.Second) // longer than the page tolerates silence
	if get[bool](page, `Boolean(window.hadBanner)`) {
		t.Fatal("the page has reported a quiet server as lost")
	}

	must(t, server.cmd.Process.Signal(syscall.SIGSTOP))
	page.timeout = time.Minute
	page.waitForText("#banner", "is lost")
	order.done(0, 1, "charge")
	must(t, server.cmd.Process.Signal(syscall.SIGCONT))
	page.waitForText("#tasks", "charge")
	page.waitUntil(`document.getElementById('banner').innerText === ''`)
}
