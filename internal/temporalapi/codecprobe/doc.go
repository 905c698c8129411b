// Package codecprobe finds out what a program hides from Temporal's history, so that Redis gets no more than history.
//
// Whether it encrypts is tried with a sample: the sample goes through its data converter and its gRPC interceptors, but
// not to the server. The program encrypts if no common decompression or decoding finds the sample in the result.
//
// A sample says nothing about an interceptor that redacts only some errors. So interceptors for failures are recognized
// by the function of go.temporal.io/api/proxy that creates them.
package codecprobe
