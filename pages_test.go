package temporalredis_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// programs are the Go files that pages show whole, in their order. Those of examples/ are
// run by tests of their own.
var programs = map[string][]string{
	"docs/getting-started.md": {"examples/order/main.go"},
	"docs/testing.md":         {"examples/order/main_test.go"},
}

func TestPagesShowProgramsAsTheyAre(t *testing.T) {
	t.Parallel()
	sample := regexp.MustCompile("(?s)```go\n(.*?)```")
	for page, files := range programs {
		shown := captured(sample, read(t, page))
		if len(shown) != len(files) {
			t.Errorf("%s has %d Go samples; want %d", page, len(shown), len(files))
			continue
		}
		for i, file := range files {
			if shown[i] != read(t, file) {
				t.Errorf("%s does not show %s as it is; copy the file into it", page, file)
			}
		}
	}
}

// Each bullet under "Promises" in docs/ names a test, as the text of a t.Run or in a line
// "// Promise: <text>" in the comment of the test function.
func TestEveryPromiseOfThePagesHasATest(t *testing.T) {
	t.Parallel()
	tested := testedPromises(t)
	count := 0
	for _, page := range docPages(t) {
		for _, promise := range promisesOf(read(t, page)) {
			count++
			if !tested[promise] {
				t.Errorf("%s promises %q, which no test shows", page, promise)
			}
		}
	}
	if count == 0 {
		t.Error("docs/ has no promises")
	}
}

// testedPromises returns the names of all subtests, and the promises above test functions.
func testedPromises(t *testing.T) map[string]bool {
	subtest := regexp.MustCompile(`t\.Run\("(.+?)",`)
	comment := regexp.MustCompile(`(?m)^// Promise: (.+)\n(?:// .*\n)*func Test`)
	tested := make(map[string]bool)
	for _, file := range filesBelow(t, ".") {
		if !strings.HasSuffix(file, "_test.go") {
			continue
		}
		source := read(t, file)
		for _, text := range slices.Concat(captured(subtest, source), captured(comment, source)) {
			tested[text] = true
		}
	}
	return tested
}

// promisesOf returns the bullets under "Promises", without their markup.
func promisesOf(page string) []string {
	_, section, _ := strings.Cut(page, "\n## Promises\n")
	section, _, _ = strings.Cut(section, "\n## ")
	plain := strings.NewReplacer("`", "", "*", "").Replace(section)
	return captured(regexp.MustCompile(`(?m)^- (.+?)\.?$`), plain)
}

// Parts of Markdown.
var (
	code        = regexp.MustCompile("(?s)```.*?```|`[^`\n]+`")
	localLink   = regexp.MustCompile(`\]\(([^):]*)\)`) // a URL would have a colon
	heading     = regexp.MustCompile(`(?m)^#+ (.+)$`)
	punctuation = regexp.MustCompile(`[^\w\- ]`)
)

func TestLinksBetweenPagesLeadSomewhere(t *testing.T) {
	t.Parallel()
	for _, page := range append(docPages(t), "README.md", "CHANGELOG.md", "CONTRIBUTING.md") {
		prose := code.ReplaceAllString(read(t, page), "")
		for _, link := range captured(localLink, prose) {
			wantTarget(t, page, link)
		}
	}
}

// wantTarget checks that the file of a link exists, and has the heading that the link names.
func wantTarget(t *testing.T, page, link string) {
	t.Helper()
	file, anchor, _ := strings.Cut(link, "#")
	target := page
	if file != "" {
		target = filepath.Join(filepath.Dir(page), file)
	}
	if _, err := os.Stat(target); err != nil {
		t.Errorf("%s has a link to a missing file: %v", page, err)
		return
	}
	if anchor == "" {
		return
	}

	titles := captured(heading, read(t, target))
	if !slices.ContainsFunc(titles, func(title string) bool { return anchorOf(title) == anchor }) {
		t.Errorf("%s has a link to #%s, which %s does not have", page, anchor, target)
	}
}

// anchorOf returns the anchor that GitHub gives to a heading.
func anchorOf(title string) string {
	words := punctuation.ReplaceAllString(strings.ToLower(title), "")
	return strings.ReplaceAll(words, " ", "-")
}

// captured returns the first group of each match.
func captured(pattern *regexp.Regexp, text string) (all []string) {
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		all = append(all, match[1])
	}
	return all
}

func docPages(t *testing.T) []string {
	t.Helper()
	pages, err := filepath.Glob("docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

// filesBelow lists the files of a tree, without .build, where make puts the code of others.
func filesBelow(t *testing.T, root string) (files []string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !entry.IsDir():
			files = append(files, path)
		case path == ".build":
			return filepath.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
