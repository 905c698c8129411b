// Package errtype has the types of the ApplicationErrors that the plugin returns to Temporal. Histories and users' retry
// policies contain them, so they never change. Package interceptors exports and documents them.
//
// Workflow code calls this package, so it must stay deterministic, and do no I/O. All of it is in errtype.go.
package errtype
