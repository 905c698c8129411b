// Package browser tests the page of `temporal-redis serve` in a real Chromium, with a real worker,
// Temporal and Redis. It also tests watch.js and the page of the example service. It is a
// separate module, so that users of the library do not download its dependencies.
package browser
