// Package temporalapi has no code. Its folders have what talks to the Temporal server or plugs into
// the SDK below the interceptors:
//
//	activitytask   more time for attempts that wait, and the slots of a worker
//	payloads       large payloads in Redis instead of history
//	statussource   how workflows ended, from their histories
package temporalapi
