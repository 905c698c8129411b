// Package events has what attempts, workflow runs and clients share when they publish a status: the workflow id and the
// reason in an event, and the check that a task belongs to the plugin's Temporal namespace. All of it is in events.go.
//
// Workflow code calls this package, so nothing here may block, or call Redis or Temporal. It only logs, and passes events
// to a publisher that sends them in the background. It must import neither attempt nor workflowrun.
package events
