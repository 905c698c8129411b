//go:build goexperiment.jsonv2

package jsonvalue

import (
	"encoding"
	"encoding/json/v2"
	"reflect"
)

// encoding/json also calls the methods of json/v2.
var (
	newerMarshalers   = []reflect.Type{reflect.TypeFor[json.MarshalerTo](), reflect.TypeFor[encoding.TextAppender]()}
	newerUnmarshalers = []reflect.Type{reflect.TypeFor[json.UnmarshalerFrom]()}
)
