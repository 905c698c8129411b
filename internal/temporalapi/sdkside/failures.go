package sdkside

import (
	"reflect"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
)

// The SDK gives the plugin of a worker no access to the client's failure converter. These functions read its fields,
// and assume that a converter which they do not recognize hides the texts of errors.

// ClientShowsErrors reports whether a client is known to write the texts of errors to history as they are.
func ClientShowsErrors(c client.Client) bool { return showsErrors(reflect.ValueOf(c)) }

// WorkflowShowsErrors reports whether a workflow's worker is known to write the texts of errors to history as they
// are. sdk is the result of Direct.
func WorkflowShowsErrors(sdk Outbound) bool { return showsErrors(field(reflect.ValueOf(sdk), "env")) }

func showsErrors(owner reflect.Value) bool {
	converter := field(owner, "failureConverter")
	isSDKs := converter.Kind() == reflect.Interface && !converter.IsNil() &&
		converter.Elem().Type() == reflect.TypeFor[*temporal.DefaultFailureConverter]()
	if !isSDKs { // this includes a converter that embeds the SDK's converter
		return false
	}
	encodes := field(converter, "encodeCommonAttributes")
	return encodes.Kind() == reflect.Bool && !encodes.Bool()
}
