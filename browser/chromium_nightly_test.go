//go:build nightly

package browser

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// timeout limits each wait of a test.
const timeout = 60 * time.Second

// Widths of windows, in pixels.
const (
	phone   = 375
	desktop = 1440
)

// tab is a page in Chromium.
type tab struct {
	t       *testing.T
	ctx     context.Context
	timeout time.Duration // of each wait
}

// openPage opens an address. The browser ends with the test.
func openPage(t *testing.T, url string) *tab {
	t.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal("there is no chromium on PATH: run `make deps-browser`")
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program))
	if os.Getuid() == 0 {
		options = append(options, chromedp.NoSandbox) // otherwise Chromium does not run as root
	}
	allocator, cancel := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(cancel)
	ctx, cancel := chromedp.NewContext(allocator)
	t.Cleanup(cancel)
	b := &tab{t, ctx, timeout}
	b.do(chromedp.Navigate(url))
	return b
}

func (b *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, actions...); err != nil {
		b.t.Fatal(err)
	}
}

// get evaluates a script.
func get[T any](b *tab, script string) T {
	b.t.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](script))
	if err != nil {
		b.t.Fatalf("%s: %v", script, err)
	}
	return value
}

// waitUntil waits until a script returns true.
func (b *tab) waitUntil(format string, arguments ...any) {
	b.t.Helper()
	script := fmt.Sprintf(format, arguments...)
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	deadline := time.Now().Add(b.timeout)
	for !get[bool](b, script) {
		<-ticker.C
		if time.Now().After(deadline) {
			b.t.Fatalf("did not happen: %s; the page shows\n%.2000s", script, get[string](b, "document.body.innerText"))
		}
	}
}

// waitForText waits until an element shows a text. Empty lines do not count.
func (b *tab) waitForText(selector, text string) {
	b.t.Helper()
	b.waitUntil(`(e => Boolean(e?.offsetHeight) && e.innerText.replace(/\n+/g, '\n').includes(%q))(document.querySelector(%q))`, text, selector)
}

// run runs a script.
func (b *tab) run(script string) {
	b.t.Helper()
	b.do(chromedp.Evaluate[chromedp.Void]("{" + script + "\n} null"))
}

// click clicks with the mouse on the first element that matches.
func (b *tab) click(selector string) {
	b.t.Helper()
	b.waitUntil(`Boolean(document.querySelector(%q)?.offsetHeight)`, selector)
	box := get[struct{ X, Y float64 }](b, fmt.Sprintf(
		`(r => ({ X: r.x + r.width / 2, Y: r.y + r.height / 2 }))(document.querySelector(%q).getClientRects()[0])`, selector))
	b.do(chromedp.MouseClickXY(box.X, box.Y))
}

// search replaces the text in the search box.
func (b *tab) search(text string) {
	b.t.Helper()
	b.run(fmt.Sprintf(`const box = document.getElementById('search'); box.focus(); box.value = %q; box.dispatchEvent(new Event('input'))`, text))
}

// checkLayouts checks a state of the page in a narrow and then in a wide window.
func (b *tab) checkLayouts(state string) {
	b.t.Helper()
	b.checkLayout(state, phone)
	b.checkLayout(state, desktop)
}

// checkLayout checks that the page fits into a window. It saves pictures, which go test -artifacts keeps.
func (b *tab) checkLayout(state string, width int64) {
	b.t.Helper()
	for _, scheme := range []string{"dark", "light"} {
		b.setViewport(width, 900, scheme)
		b.saveScreenshot(filepath.Join(b.t.ArtifactDir(), fmt.Sprintf("%s-%s-%d.png", state, scheme, width)))
		if get[bool](b, `[...document.querySelectorAll('html, main > section, #list')].some(e => e.scrollWidth > e.clientWidth)`) {
			b.t.Errorf("%s: at %d pixels the page scrolls sideways", state, width)
		}
	}
}

// waitForStatus waits until a task has a status.
func (b *tab) waitForStatus(task, status string) {
	b.t.Helper()
	b.waitUntil(`[...document.querySelectorAll('#tasks tbody tr')].some(r =>
		r.cells[0].firstChild.textContent === %q && r.querySelector('.status').classList.contains(%q))`, task, status)
}

// setViewport sets the size of the page in pixels, and the color scheme: light or dark.
func (b *tab) setViewport(width, height int64, scheme string) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(width, height))
	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
	if err != nil {
		b.t.Fatal(err)
	}
}

// saveScreenshot saves an image of the page.
func (b *tab) saveScreenshot(file string) {
	b.t.Helper()
	png, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	if err == nil {
		err = os.WriteFile(file, png, 0o600)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}
