// Package web provides an [http.Handler] that shows workflows in a browser. It serves the web UI, and
// JSON and event streams for programs. `temporal-redis serve` uses it too. See [NewHandler] and [Options].
//
//	hub, err := plugin.Subscriber(ctx)
//	handler, err := web.NewHandler(hub, web.Options{
//		Namespace: "default", Limits: plugin.Limits,
//		Authorize: mayWatch, // or web.AllowAll
//	})
//	mux.Handle("/live/", http.StripPrefix("/live", handler))
//
//	GET /                   the web UI
//	GET /workflows          the newest 500 workflows that run, and the newest 500 that have ended
//	GET /workflow?id=ID     the state of a workflow and its tasks, and its current details
//	GET /events?id=ID       its events in real time (Server-Sent Events)
//	GET /watch.js           a script with the function watch, which reads /events in a browser
//	GET /rows               what the web UI shows, and then what changes (Server-Sent Events)
//
// Each message of /events is a [notifier.Event] as JSON. The stream begins with the current
// states or, with from=start, with all events in the log. A browser that reconnects gets the events
// after its last one. If the log does not hold them all any more, it gets an event of kind gap and the
// current states first. The parameter after has the same effect as the header Last-Event-ID.
//
// Each open task gets a final status before the final event of its workflow. Without from=start, the stream also leaves
// out late events and earlier runs, so that the last event of each task is its state.
//
// /rows takes the parameters of the web UI: workflow, search, status, limit, unfold and view. A search has at most
// 1,024 bytes. Its messages, named list and workflow, have the parts that have changed, and null for those that are gone. Its format follows
// the web UI and may change with it; the other formats only gain fields.
//
// /workflows/{id} and /workflows/{id}/events work too, but proxies that decode paths break them for ids with a slash.
// If the streams pass through two nginx proxies, set "proxy_buffering off" in the outer one.
//
// From the first request for /workflows or /rows until the hub is closed, the handler keeps a
// [notifier.Overview] of all workflows.
//
// Text from workflows is never rendered as HTML. In the commands that the web UI suggests, names are quoted for bash
// and zsh, using only printable characters. The web UI loads nothing from other origins, and cannot be framed.
//
// Not for changing workflows or limits: all requests are read-only. The handler sends no CORS headers: add them if
// pages of other origins need access.
//
// # In Fiber
//
// Mount the handler with adaptor.HTTPHandler. A stream then ends whenever it would call [Options.Authorize] again, and
// the browser reconnects, so a busy service is better off with an http.Server on another port.
//
//   - Streams need fasthttp 1.69 or newer. Fiber 2 brings an older version that never flushes.
//   - Let the middlewares compress and etag skip the route, because they can wait for the end of a response.
//   - Fiber does not report that a visitor has left, so a closed stream counts toward [Options.MaxStreamsPerClient]
//     for up to another minute.
package web

// handler.go has the routes, and visitor.go the stream of one page. permissions.go decides when to call Options.Authorize.
// parents.go finds the parents of unnamed children. stream.go writes Server-Sent Events, and holders.go hides the holders
// of locks and the parents that a client may not read.
// stream_context.go keeps a stream from panicking when fasthttp shuts down.
// The folder page has what runs in the browser; start at page.js.
