// Command apilist prints the exported API of the module in the working directory, a feature on each line. A later
// version is compatible if it still has all lines. Internal types count if a program can reach them, as through an alias.
//
// It reads the compiler's export data, so it is fast if the packages are already built.
package main

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"os"
	"os/exec"
	"regexp"
	"strings"
)

func main() {
	module, packages, err := load()
	if err != nil {
		log.Fatal(err)
	}
	for _, line := range features(module, packages) {
		fmt.Println(line)
	}
}

// hidden matches the packages that are not part of the public API.
var hidden = regexp.MustCompile(`/(internal|cmd|examples)(/|$)`)

// load returns the path of the module, and its public packages.
func load() (module string, public []*types.Package, _ error) {
	const columns = "{{.ImportPath}}\t{{.Export}}\t{{if not .DepOnly}}{{.Module.Path}}{{end}}"
	list := exec.Command("go", "list", "-export", "-deps", "-f", columns, "./...") //nolint:noctx // it ends with this process
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return "", nil, fmt.Errorf("go list: %w", err)
	}
	exports := make(map[string]string)
	var own []string
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		exports[fields[0]] = fields[1]
		if fields[2] != "" && !hidden.MatchString(fields[0]) {
			module, own = fields[2], append(own, fields[0])
		}
	}

	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, path := range own {
		p, err := compiled.Import(path)
		if err != nil {
			return "", nil, err
		}
		public = append(public, p)
	}
	return module, public, nil
}
