package sdkside

import (
	"reflect"

	"go.temporal.io/sdk/client"
)

// The SDK gives the plugin of a worker no access to the client's failure converter. These functions read its fields,
// and take all that they do not recognize for a converter that hides texts.

// ClientShowsErrors reports whether a client is known to write the texts of errors to history as they are.
func ClientShowsErrors(c client.Client) bool { return showsErrors(reflect.ValueOf(c)) }

// WorkflowShowsErrors is ClientShowsErrors for the result of Direct.
func WorkflowShowsErrors(sdk Outbound) bool { return showsErrors(field(reflect.ValueOf(sdk), "env")) }

func showsErrors(owner reflect.Value) bool {
	encodes := field(field(owner, "failureConverter"), "encodeCommonAttributes")
	return encodes.Kind() == reflect.Bool && !encodes.Bool()
}
