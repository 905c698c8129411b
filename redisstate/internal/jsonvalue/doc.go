// Package jsonvalue encodes Go values as JSON, and decodes them without losing numeric precision. It also inspects a
// value to tell how large its JSON is at least, what encoding/json would lose of it, and why encoding/json rejects it.
package jsonvalue
