// Package temporal pins the version of Temporal's development server.
package temporal

import (
	"errors"
	"os"
	"testing"

	"go.temporal.io/server/common/dynamicconfig"
)

// The server only logs what is wrong with its dynamic configuration, and goes on with the defaults.
func TestServerAcceptsItsDynamicConfiguration(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../deploy/temporal/dynamicconfig.yaml")
	if err != nil {
		t.Fatal(err)
	}
	result := dynamicconfig.ValidateFile(text)
	if err := errors.Join(append(result.Errors, result.Warnings...)...); err != nil {
		t.Error(err)
	}
}
