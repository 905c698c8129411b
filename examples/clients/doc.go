// Package clients gives the transport to the clients of GitHub, Google and Bedrock. docs/clients.md shows this code,
// and the tests run it against mocks. It is a module of its own, so that users of the plugin download none of these.
package clients
