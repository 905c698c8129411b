// Package temporalapi has no code. Its packages call the Temporal server, or plug into the SDK below the
// interceptors:
//
//	activityapi    the requests that update, pause and unpause an activity, for workers and doctor
//	activitytask   more time and attempts for activities that wait, and the slots of a worker
//	callheader     what a workflow sends with each activity call
//	codecprobe     whether a program encrypts its payloads, or hides its errors in gRPC
//	erasure        deletes the data of a tenant that has no open workflows
//	errtype        the types of the errors that the plugin returns to Temporal
//	history        how a run ended, from the event that closed its history
//	holdsweep      frees the holds of workflows that have closed without a release
//	openworkflows  keeps the data of open workflows and schedules from expiring
//	payloads       large payloads in Redis instead of history
//	queuelimit     limits of task queues: a worker takes a permit before it polls
//	refsearch      finds the references to configs in arguments and results
//	routing        requests about workflows and task queues whose names are not ASCII
//	sdkside        the way past a program's own interceptors, to the SDK
//	slotinfo       the arguments with which our slot suppliers call the ones that they wrap
//	statussource   the status of a run and its tasks, from Temporal instead of Redis
//	throttling     whether a namespace is at its rate limit
//	wiring         what packages interceptors and worker need of each other
package temporalapi
