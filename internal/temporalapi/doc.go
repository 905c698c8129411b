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
//	rounds         which calls of a task overlap
//	routing        requests about workflows and task queues whose names are not ASCII
//	sdkside        the way past a program's own interceptors, to the SDK
//	slotinfo       the arguments with which our slot suppliers call the ones that they wrap
//	statussource   the status of a run and its tasks, from Temporal instead of Redis
//	throttling     whether a namespace is at its rate limit
//	wiring         what packages interceptors and worker need of each other
//
// # What we assume of other libraries
//
// Temporal's SDK, Go and go-redis do not document the following behavior. `make versions` runs the tests on their
// newest versions. Package activitytask lists the assumptions about the server. The packages workflowrun and attempt
// are in interceptors/internal.
//
// About workers and activities:
//
//   - An attempt's deadline comes from the poll's response, and its context is derived from the context that a
//     ContextPropagator returns. See activitytask/connection.go and context.go.
//   - A slot is reserved before each poll. See activitytask/slots.go and queuelimit.
//   - ShutdownWorker is sent before the plugin's StopWorker is called, and no poll follows it. See
//     worker/plugin_configure.go and pollcanceler.go.
//   - Before a worker polls, the SDK learns from DescribeNamespace whether the server ends the polls at a stop. See
//     worker/pollcanceler.go.
//   - The SDK's gRPC interceptor for failures comes from proxy.NewFailureVisitorInterceptor, and GetSystemInfo
//     precedes a worker's polls. A test fails if either changes. See codecprobe/failures.go.
//   - The activities that the SDK schedules for its worker sessions have the prefix internalSession, and a test
//     environment has a fixed run id, or a number for a standalone activity. See callheader/activitytypes.go and
//     attempt/call.go.
//   - When the SDK stores the payloads of a workflow's command, it passes a context that is derived from the workflow
//     task's context. See payloads/sender.go.
//
// About workflow code:
//
//   - The SDK's outbound interceptor and the header are both available through ctx.Value in a workflow. A command
//     refers to the header's map without copying it. See sdkside.Direct and WithOwnHeader.
//   - The SDK lets propagators write into that map, and does not read it before the workflow's code blocks. So the
//     plugin can still restore its field after the propagators.
//     TestForwardedFieldsLeaveEachActivityItsOwnConfigAndLock fails if that changes. See workflowrun/field.go.
//   - Starting a coroutine, or calling a future's Get, makes the SDK give each coroutine of the workflow another turn.
//     See workflowrun/results.go and holdinside.go.
//   - The SDK evicts a run from its cache with runtime.Goexit. It ignores the panics of deferred calls then, such as
//     its own "getState: illegal access from outside of workflow context". See workflowrun/endreporter.go.
//   - A replay compares an activity's id and type, but not its header. See workflowrun/send.go.
//
// About private types and fields:
//
//   - The SDK's futures have the method GetValueAndError, and its wrappers embed a Future. See sdkside.Future.
//   - The first field of an activity's future stores its result. In test environments only, the plugin writes that
//     private field, in a copy of the future. See sdkside.NewFutureLike.
//   - A derived workflow context embeds its parent. If not, large fan-outs still work, but get slower, which only a
//     benchmark shows. See sdkside.CancelSource.
//   - The context for storing a query's result has a zero value of the private type internal.limitCheck. If not, those
//     results count toward a workflow's history during an outage. See payloads/sender.go.
//   - The contexts of Go's standard library embed their parent as Context, and keep their key and value in private
//     fields of type any. See payloads/sender.go.
//   - Clients and workflows have a field failureConverter, a workflow's in its field env. The default converter has a
//     field encodeCommonAttributes. If not, events hide the texts of errors. See sdkside/failures.go.
//   - A worker has a field client, a client has conn and dataConverter, and a gRPC connection has its interceptors in
//     dopts.unaryInt. If not, the codecs of a client that lacks the plugin go unnoticed, and TestProgramThatEncrypts*
//     fails. See sdkside/client.go.
//   - A worker has a field client, with the fields conn, namespace and dataConverter. If not, a plugin that is only on
//     the worker cannot sweep, and its alert fires. See worker/openworkflows.go.
//   - A worker's interceptors are in registry.interceptors. If only the worker has the plugin, the plugin writes that
//     private field before the start, to see an activity's error after the client's interceptors. See
//     sdkside/client.go.
//   - The errors of Go's errors.New have a type with the name errorString. See history/hidden.go.
//   - A tracing interceptor has a field tracer. If not, the plugin mistakes Datadog's tracing interceptor for that of
//     OpenTelemetry. See worker/telemetry.go.
//
// About go-redis:
//
//   - On Unix, the pool of go-redis calls SyscallConn before it reuses a connection, and discards the connection if
//     that call fails. See the wrappers of connections in redisdial and sentinel.
//
// The code also matches the texts of the following errors. Test such a match with the real error, because a copy of
// the text cannot show that the text has changed.
//
//   - go-redis' "redis: can't parse" and Redis' "with args beginning with", to keep stored values out of logs
//     (rediserr/error.go)
//   - Redis' replies, go-redis' prefix "redis: " and TLS alerts, to tell outages from other errors (rediserr)
//   - gRPC's "larger than max", to prevent the termination of a workflow (payloads/requests_size.go)
//   - Temporal's "Workflow execution already finished", to tell whether a duplicate start has met a closed run
//     (sdkside/starts.go)
//   - the SDK's "activity error (...)", to shorten the reason in an event (bridge/reason)
//   - "exceeded max depth" of encoding/json, to explain why a value is rejected (canonicaljson/canonical.go)
//   - miniredis' "wrong number of arguments" for INFO, to recognize the embedded Redis (locking/process.go)
//   - Compozy's errors for locks, so that errors.Is matches them (compozy/errors.go)
//   - errors of TLS, gRPC, pflag and Badger, to choose a command's advice (cmd/temporal-redis and
//     migrate/badger2redis)
package temporalapi
