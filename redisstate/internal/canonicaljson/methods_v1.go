//go:build !(go1.27 && goexperiment.jsonv2)

package canonicaljson

import "reflect"

// See methods_v2.go.
var newerMarshalers, newerUnmarshalers []reflect.Type
