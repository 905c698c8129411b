// Package failover has no code. Its tests start Redis from the files in deploy/redis, with the manual's commands. They put a
// load of workflows on two workers, and operate or break the servers under it. `make failover` runs them, one at a time, since
// they measure for how long work stops.
package failover
