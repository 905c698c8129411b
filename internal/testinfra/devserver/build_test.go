//go:build unix

package devserver

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestReport_counts_packages_and_passes_on_errors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		output, compiler := io.Pipe()
		go func() {
			defer compiler.Close()
			fmt.Fprint(compiler, "net/http\nexample.com/a\na.go:1:1: no space left\n")
			<-time.After(15 * time.Second)
		}()
		var progress strings.Builder
		report(output, 5, 10*time.Second, &progress)
		const want = "a.go:1:1: no space left\nTemporal development server: 2 of 5 packages after 10s\n"
		if progress.String() != want {
			t.Errorf("got %q; want %q", progress.String(), want)
		}
	})
}
