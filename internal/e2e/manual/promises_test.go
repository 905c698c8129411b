package manual

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// An id ties a promise to its tests. Readers of a page or of go doc do not see it.
var (
	promiseInPage    = regexp.MustCompile(`<!-- promise:([\w-]+) -->`)
	promiseInComment = regexp.MustCompile(`(?m)^\s*//promise:([\w-]+)$`)
	promiseOfTest    = regexp.MustCompile(`(?m)^// Promise: ([\w-]+)\n(?:// .*\n)*func Test`)
)

func TestEveryPromiseHasAQuickTest(t *testing.T) {
	t.Parallel()
	slowTag := regexp.MustCompile(`(?m)^//go:build.* (nightly|failover)`)
	quick := testedPromises(t, func(source string) bool { return !slowTag.MatchString(source) })
	all := testedPromises(t, func(string) bool { return true })
	for _, id := range madePromises(t) {
		tested := quick
		if id == "planned-failover" { // its test needs a failover, which takes minutes
			tested = all
		}
		if !slices.Contains(tested, id) {
			t.Errorf("no test of `make test` has a line \"// Promise: %s\"", id)
		}
	}
}

func TestEveryTestedPromiseIsMade(t *testing.T) {
	t.Parallel()
	made := madePromises(t)
	for _, id := range testedPromises(t, func(string) bool { return true }) {
		if !slices.Contains(made, id) {
			t.Errorf("a test shows the promise %s; mark it in docs/ or in a doc comment", id)
		}
	}
}

func TestEveryBulletUnderPromisesHasAnID(t *testing.T) {
	t.Parallel()
	section := regexp.MustCompile(`(?ms)^#+ Promises\n(.*?)(?:^#|\z)`)
	bullet := regexp.MustCompile(`(?m)^- (.+)$`)
	for _, page := range docPages(t) {
		for _, text := range captured(bullet, strings.Join(captured(section, read(t, page)), "")) {
			if !promiseInPage.MatchString(text) {
				t.Errorf("%s promises %q; give it an id and a test", page, text)
			}
		}
	}
}

// madePromises returns the ids in the pages and in doc comments.
func madePromises(t *testing.T) (ids []string) {
	for _, page := range docPages(t) {
		ids = append(ids, captured(promiseInPage, read(t, page))...)
	}
	for _, file := range filesBelow(t, ".") {
		if strings.HasSuffix(file, ".go") && !strings.HasSuffix(file, "_test.go") {
			ids = append(ids, captured(promiseInComment, read(t, file))...)
		}
	}
	return ids
}

// testedPromises returns the ids in the comments of test functions, in the selected files.
func testedPromises(t *testing.T, selects func(source string) bool) (ids []string) {
	for _, file := range filesBelow(t, ".") {
		if strings.HasSuffix(file, "_test.go") && selects(read(t, file)) {
			ids = append(ids, captured(promiseOfTest, read(t, file))...)
		}
	}
	return ids
}
