// Package bridge has no code. Its subpackages have the small types that the module's packages share without exporting them:
//
//	configctx  an attempt's own config, and how long it waits for a Source
//	hold       a workflow's holds, between interceptors and locking
//	locklist   the queries of a listing of locks
//	private    parts of exported types that only this module can reach
//	reason     the conventions of Event.Reason
//	streamlog  the part with which package compozy publishes on a second channel
//	urgency    the rank of a waiter among all workers
//	usage      the locks and limits that a workflow uses, between notifier and the screens
package bridge
