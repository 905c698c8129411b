// Package exactcopy makes sure that a value that was decoded from JSON equals the value that was encoded.
//
// [Diff] compares the two. JSON drops some details of ordinary values, and Diff returns those as a [Patch], which
// [Apply] puts into a decoded value:
//
//   - the location of a time;
//   - whether an empty slice or map is nil;
//   - the white space and escapes of a json.RawMessage;
//   - whether a large number in an interface is a float64.
//
// Any other difference is an error. So a patch never has the content of a field that JSON omits, which may be a secret.
//
// Three things are not compared: the monotonic reading of a time, the capacity of a slice, and whether two references
// point to the same memory. Protobuf messages are compared with proto.Equal. A type that marshals itself as a
// number can have several representations of one value, such as 1.5 and 1.50, so its method Equal or Cmp decides about
// its unexported digits.
//
// [TypeHash] tells whether two programs have the same type.
package exactcopy
