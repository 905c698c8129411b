package manual

import (
	"go/build"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// go test passes if its -run pattern matches nothing, so a reader would not notice that a test was renamed or moved.
func TestCommandsOfThePagesSelectTests(t *testing.T) {
	t.Parallel()
	goTest := regexp.MustCompile("\\b(go (?:-C \\S+ )?test [^`\n]*)")
	checked := 0
	for _, page := range append(docPages(t), "README.md", "CONTRIBUTING.md") {
		for _, command := range captured(goTest, read(t, page)) {
			words := strings.Fields(command)
			pattern := flagValue(words, "-run")
			if pattern == "" || pattern == "-" { // the command runs all tests, or only benchmarks
				continue
			}
			checked++
			if !slices.ContainsFunc(testsCompiledBy(t, words), regexp.MustCompile(pattern).MatchString) {
				t.Errorf("%s has a command that runs no test: %s", page, command)
			}
		}
	}
	if checked == 0 {
		t.Error("no page has a go test command with -run")
	}
}

// testsCompiledBy returns the names of the tests that the packages of a go test command have with its build tags.
func testsCompiledBy(t *testing.T, words []string) (names []string) {
	t.Helper()
	testName := regexp.MustCompile(`(?m)^func (Test\w+)\(\w+ \*testing\.T\)`)
	withTags := build.Default
	withTags.BuildTags = strings.Split(flagValue(words, "-tags"), ",")
	for _, word := range words {
		if isPackage := strings.HasPrefix(word, "."); !isPackage {
			continue
		}
		pkg, err := withTags.ImportDir(filepath.Join(flagValue(words, "-C"), word), 0)
		if err != nil {
			t.Errorf("%s: %v", strings.Join(words, " "), err)
			continue
		}
		for _, file := range slices.Concat(pkg.TestGoFiles, pkg.XTestGoFiles) {
			names = append(names, captured(testName, read(t, filepath.Join(pkg.Dir, file)))...)
		}
	}
	return names
}

// flagValue returns the word after a flag, without quotes, or "" if the command lacks the flag.
func flagValue(words []string, flag string) string {
	i := slices.Index(words, flag)
	if i < 0 || i == len(words)-1 {
		return ""
	}
	return strings.Trim(words[i+1], `'"`)
}
