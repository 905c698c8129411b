// Package openworkflows keeps the data of open workflows and of schedules from expiring, however long they wait.
//
// # Promise
//
// What an open run has used or received does not expire. After the run has closed, that data expires within one TTL.
// Nothing is ever shortened or made permanent, so a failure of this package means expiry, and never a full Redis.
//
// # Records
//
// Each workflow id has a record of the configs, metadata and large payloads that it uses (package uses). It gets:
//
//   - what an activity saves or reads through the plugin's store, and each config that is saved with Entry.Workflow;
//   - the references in arguments, signals, updates and results (package refsearch), and that of WithConfig;
//   - the large payloads in its history.
//
// A save is recorded in its own round trip, so it survives the death of its process. All else is recorded in the
// background, and again in a replay. A reference that is only received is extended immediately, because its config may
// be about to expire. The record is deleted shortly after the workflow's final end.
//
// # Sweeps
//
// Four times in the shortest TTL, and at least every six hours, one process of the fleet lists the open runs in Temporal.
// It extends their records, the values in them, their sessions and their events. A run that has closed is no longer
// listed, however it has closed. A second sweep extends what the arguments of schedules refer to.
//
// A sweep also publishes the status of an open run if its workflow id has no log, or if the run has only events of its tasks
// there, as after Redis has restarted empty.
//
// # Not covered
//
//   - No sweep completes for three quarters of a TTL: no process runs, Redis is full, or Temporal denies the listing.
//   - A config's Entry.TTL is shorter than the interval of the sweeps.
//   - A run has neither saved nor read an id, or last did so in an earlier run, over one TTL before its own start.
//   - A reference has not reached WithConfig or an activity's read yet, and came through SideEffect, Nexus, the large
//     arguments of a schedule, or a signal that a client without the plugin has sent through a codec.
//   - Only a store without the plugin, or release 1.0, has handled a config, and the run has no reference to it.
//
// # Files
//
//	keeper.go     what the plugin and its interceptors call, and how values are extended
//	clients.go    the connections to Temporal
//	turns.go      which process sweeps, and when
//	runs.go       the sweep of open runs
//	relist.go     runs without a status
//	schedules.go  the sweep of schedules
//	requests.go   retries and pacing of the requests to Temporal
package openworkflows
