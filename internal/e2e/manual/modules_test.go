package manual

import (
	"path/filepath"
	"regexp"
	"testing"
)

// The workspace of `make test` selects the highest version of each library. If another module required a newer one, the
// tests would not run on the version that users get. And after `make demo`, they would compile Temporal's SDK again.
func TestModulesOfMakeTestRequireTheSameVersionsAsTheRoot(t *testing.T) {
	t.Parallel()
	ofRoot := requirements(t, ".")
	for _, module := range []string{"migrate", "examples/pgstate", "bench", "browser"} {
		for library, version := range requirements(t, module) {
			if want, isShared := ofRoot[library]; isShared && version != want {
				t.Errorf("%s requires %s %s; want %s, as in the root module", module, library, version, want)
			}
		}
	}
}

// requirements returns the versions of the libraries that a module requires.
func requirements(t *testing.T, module string) map[string]string {
	t.Helper()
	requirement := regexp.MustCompile(`(?m)^(?:\t|require )(\S+) (v\S+)`)
	versions := make(map[string]string)
	for _, match := range requirement.FindAllStringSubmatch(read(t, filepath.Join(module, "go.mod")), -1) {
		versions[match[1]] = match[2]
	}
	if len(versions) == 0 {
		t.Fatalf("found no requirements of %s", module)
	}
	return versions
}
