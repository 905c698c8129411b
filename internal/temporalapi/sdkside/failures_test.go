package sdkside

import (
	"testing"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/temporal"
)

func TestClientShowsErrors_trusts_only_the_converter_of_the_SDK(t *testing.T) {
	t.Parallel()
	type own struct {
		*temporal.DefaultFailureConverter
	}
	plain := temporal.NewDefaultFailureConverter(temporal.DefaultFailureConverterOptions{})
	for failures, want := range map[converter.FailureConverter]bool{nil: true, plain: true, own{plain}: false} {
		c, err := client.NewLazyClient(client.Options{FailureConverter: failures})
		if err != nil {
			t.Fatal(err)
		}
		if got := ClientShowsErrors(c); got != want {
			t.Errorf("%T: got %v; want %v", failures, got, want)
		}
		c.Close()
	}
}
