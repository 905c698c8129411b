package testinfra

import "unsafe"

// ReusedString returns a string that points into a buffer, as the strings of a request do in Fiber and fasthttp. Writing to
// the buffer changes the string, as the next request would.
func ReusedString(text string) (reused string, buffer []byte) {
	// Go may pack objects of under 16 bytes into one allocation, and then cannot free the buffer by itself.
	buffer = append(make([]byte, 0, 64), text...)
	return unsafe.String(&buffer[0], len(buffer)), buffer //nolint:gosec // as fasthttp does
}
