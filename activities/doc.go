// Package activities has the functions that authors of workflows and activities call.
//
// In an activity: Config returns its config. SaveConfigs saves further ones, and Store returns
// the config store. Session holds values that the activities of one workflow run share. Progress
// reports to subscribers how far the work is. Fence returns the number with which databases
// reject late writes of lock holders. Spend charges tokens to the budget of the task queue, and Backoff
// makes all workers wait after a 429.
//
// In a workflow: PinConfigs turns config ids into refs, DeleteConfigs deletes configs, and
// KeepConfigs keeps the configs of a workflow that waits for long. These run activities that the
// plugin registers on every worker.
//
// Promises: Config returns exactly the content that the ref names, as a shared value that must
// not be changed. Nothing here puts a config into Temporal's history.
//
// Not for large results: keep those in a store of your own.
package activities
