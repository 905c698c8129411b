// Package activities has the functions that workflow and activity code calls. The root package also exports the most
// common of these functions.
//
//	prompt, err := activities.Config[Prompt](ctx) // the workflow has called WithConfig
//	err = activities.Progress(ctx, activities.Done{Done: 1, Total: 3})
//
// In an activity: [Config] returns its config. [SaveConfigs] saves more configs, and [Store] returns the config store.
// [Session] holds values that the activities of one workflow run share. [Progress] reports the activity's progress to
// subscribers. [Fence] returns the fencing token, with which a database can reject the writes of a stale lock holder.
// [Spend] charges tokens to the budget of the task queue, and [Backoff] makes all workers wait after a 429.
//
// In a workflow: [PinConfigs] turns config ids into refs, [DeleteConfigs] deletes configs, and [KeepConfigs] keeps
// data from expiring if the workers may not list workflows. These run activities that the plugin registers on
// every worker.
//
// Promises: Config returns the JSON value that the ref names, and no other attempt sees changes to it.
// Nothing here puts a config into Temporal's history.
//
// Not for large results: keep those in a store of your own.
package activities
