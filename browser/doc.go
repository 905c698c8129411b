// Package browser tests the page of `temporal-redis serve` in a real Chromium, with a real worker,
// Temporal and Redis. It also tests the manual's function watch in a JavaScript interpreter. It is a
// separate module, so that users of the library do not download the dependencies for either.
package browser
