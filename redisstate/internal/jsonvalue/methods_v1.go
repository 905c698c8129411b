//go:build !(go1.27 && goexperiment.jsonv2)

package jsonvalue

import "reflect"

// Without json/v2, encoding/json calls no further methods; see methods_v2.go.
var newerMarshalers, newerUnmarshalers []reflect.Type
