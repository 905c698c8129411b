//go:build go1.27 && goexperiment.jsonv2

package jsonvalue

import (
	"encoding"
	"encoding/json/v2"
	"reflect"
)

// From Go 1.27 on, encoding/json also calls the methods of json/v2.
var (
	newerMarshalers   = []reflect.Type{reflect.TypeFor[json.MarshalerTo](), reflect.TypeFor[encoding.TextAppender]()}
	newerUnmarshalers = []reflect.Type{reflect.TypeFor[json.UnmarshalerFrom]()}
)
