// Package contractrun is `make contract`. It runs one workflow and the suites of package testsuite/contract on a Redis
// that is already running, and that may have real data.
//
// The suites need a *testing.T, so the command is this package's test binary. Given a URL, the binary checks Redis,
// starts Temporal, and runs TestContract in a child process. It then deletes the keys, which therefore also happens
// after a panic, a timeout or Ctrl-C. Without a URL, the binary tests the command itself.
package contractrun
