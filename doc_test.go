package temporalredis_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// go get notes checksums only for the dependencies of the package at the root. A package that is
// not among them may fail to build, with "missing go.sum entry".
func TestAfter_go_get_of_the_module_every_package_builds(t *testing.T) {
	t.Parallel()
	noted := goList(t, "-deps", ".")
	libraries := goList(t, "-f", `{{if ne .Name "main"}}{{.ImportPath}}{{end}}`, "./...")
	for _, pkg := range libraries {
		if strings.Contains(pkg, "/internal/") || strings.Contains(pkg, "/examples/") {
			continue
		}
		if !slices.Contains(noted, pkg) {
			t.Errorf("%s is not imported, directly or not, by doc.go at the root; add it there", pkg)
		}
	}
}

func goList(t *testing.T, args ...string) []string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list"}, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list %v: %v\n%s", args, err, stderr.String())
	}
	return strings.Fields(string(out))
}
