// Package failover has no code. Its tests put a load of workflows on two workers, and break a Sentinel
// deployment, a Cluster and certificates under it. `make failover` runs them, one at a time, since they
// measure for how long work stops.
package failover
