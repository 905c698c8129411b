package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/testsuite"
)

func TestSummarizeDocument_waits_for_the_lock_of_its_document(t *testing.T) {
	t.Parallel()
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"output": "Short."}`)
	}))
	defer provider.Close()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivity(&llm{url: provider.URL})
	doc := document{Name: "report", Paragraphs: []string{"A long text.", "Another one."}}
	env.RegisterDelayedCallback(env.HoldLock(doc.lockName("acme")), 10*time.Second)
	began := env.Now()

	env.ExecuteWorkflow(summarizeDocument, "acme", doc, env.SaveConfigs(prompt)[0])

	var summary []string
	if err := env.GetWorkflowResult(&summary); err != nil || !slices.Equal(summary, []string{"Short.", "Short."}) {
		t.Errorf("got %q, %v; want a sentence for each paragraph", summary, err)
	}
	if waited := env.Now().Sub(began); waited < 10*time.Second {
		t.Errorf("the workflow ended after %v, while its document was locked", waited)
	}
}
