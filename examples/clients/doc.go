// Package clients shows how to use the transport with the clients of GitHub, Google and Bedrock. docs/clients.md shows
// this code, and the tests run it against mocks. It is a module of its own, so that users of the plugin do not download
// these SDKs.
package clients
