package web

import (
	"io/fs"
	"regexp"
	"testing"
)

// Ids and errors come from users, so the page has to show them as text. The tests in browser/ check the result.
func TestPage_parses_no_string_as_HTML(t *testing.T) {
	t.Parallel()
	parsesHTML := regexp.MustCompile(`(inner|outer|insertAdjacent|set|parse)HTML|document\.write|createContextualFragment|DOMParser|srcdoc`)
	names, err := fs.Glob(files, "page/*")
	if err != nil || len(names) == 0 {
		t.Fatalf("got no files: %v", err)
	}
	for _, name := range names {
		source, err := files.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if found := parsesHTML.Find(source); found != nil {
			t.Errorf("%s uses %s; create nodes with element of dom.js", name, found)
		}
	}
}
