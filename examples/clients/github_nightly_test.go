//go:build integration && nightly

package clients

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-github/v92/github"
	"golang.org/x/oauth2"
)

// quota is one of GitHub's primary limits, with a short window.
type quota struct {
	limit  int
	length time.Duration

	reset time.Time
	used  []int // in each window
}

// gitHubMock follows GitHub's documentation: a fixed window for each resource, which begins with its first request, and
// a 403 when that is used up.
type gitHubMock struct {
	mu       sync.Mutex
	quotas   map[string]*quota
	rejected int
}

func (m *gitHubMock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	resource := "core"
	if strings.HasPrefix(r.URL.Path, "/search/") {
		resource = "search"
	}
	switch {
	case !strings.HasPrefix(r.Header.Get("Authorization"), "Bearer "):
		http.Error(w, `{"message":"Requires authentication"}`, http.StatusUnauthorized)
	case !m.admit(resource, w.Header()):
		http.Error(w, `{"message":"API rate limit exceeded"}`, http.StatusForbidden)
	default:
		<-time.After(50 * time.Millisecond) // the latency
		_, _ = w.Write([]byte("{}"))
	}
}

func (m *gitHubMock) admit(resource string, h http.Header) (isAccepted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	q := m.quotas[resource]
	if !time.Now().Before(q.reset) {
		q.reset, q.used = time.Now().Add(q.length).Truncate(time.Second), append(q.used, 0)
	}
	used := &q.used[len(q.used)-1]
	isAccepted = *used < q.limit
	if isAccepted {
		*used++
	} else {
		m.rejected++
	}
	for name, value := range map[string]any{"Limit": q.limit, "Remaining": q.limit - *used, "Used": *used, "Reset": q.reset.Unix(), "Resource": resource} {
		h.Set("X-Ratelimit-"+name, fmt.Sprint(value))
	}
	return isAccepted
}

// rotating has a new token for each request.
type rotating struct{}

func (rotating) Token() (*oauth2.Token, error) { return &oauth2.Token{AccessToken: rand.Text()}, nil }

func TestGitHub_uses_each_window_on_three_workers(t *testing.T) {
	const (
		windows, perWindow, length = 5, 120, 5 * time.Second
		callers, searchers         = 24, 6
	)
	core, search := &quota{limit: perWindow, length: length}, &quota{limit: searchers - 2, length: 9 * length}
	mock := &gitHubMock{quotas: map[string]*quota{"core": core, "search": search}}
	server := httptest.NewServer(mock)
	defer server.Close()
	api, err := GitHub("acme", rotating{}, github.WithURLs(new(server.URL+"/"), nil))
	must(t, err)

	var all sync.WaitGroup // the callers start together, and after the searches have run out
	all.Add(callers + search.limit)
	runOnWorkers(t, 3, (callers+searchers)/3, func(ctx context.Context, number int) error {
		if number < searchers {
			_, _, err := api.Search.Issues(ctx, "is:open", nil)
			if mock.windowsOf(search) == 1 {
				all.Done()
			}
			return err
		}
		all.Done()
		all.Wait()
		for i := range windows * perWindow / callers {
			if _, _, err := api.Issues.Get(ctx, "acme", fmt.Sprint("repo-", number), i+1); err != nil {
				return err
			}
		}
		if mock.windowsOf(search) > 1 {
			return fmt.Errorf("caller %d has waited for the reset of the searches", number)
		}
		return nil
	})

	requests := windows*perWindow + searchers + mock.rejected
	t.Logf("%v of %d were used, and %d of %d requests were rejected", core.used, perWindow, mock.rejected, requests)
	for _, used := range core.used[:windows] {
		if 100*used < 95*perWindow {
			t.Errorf("a window had %d requests; want 95 %% of %d", used, perWindow)
		}
	}
	if 100*mock.rejected > 2*requests {
		t.Error("want at most 2 % rejected")
	}
}

func (m *gitHubMock) windowsOf(q *quota) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(q.used)
}
