//go:build !goexperiment.jsonv2

package jsonvalue

import "reflect"

// With GOEXPERIMENT=nojsonv2, encoding/json calls no further methods; see methods_v2.go.
var newerMarshalers, newerUnmarshalers []reflect.Type
