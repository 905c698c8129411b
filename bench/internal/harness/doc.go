// Package harness measures two sides in short alternating slices, so that other load on the
// machine affects both, and prints the ratios.
//
// Each Row has a Run function, which starts servers through an Env and compares two operations according to a Plan. The
// Env stops the servers afterward. Each round gives one ratio, and the row's value is the median of these ratios.
//
// Not for tests: measured times never fail anything.
package harness
