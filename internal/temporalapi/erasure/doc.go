// Package erasure deletes a tenant's data from Redis. Plugin.Erase describes what that covers.
//
// An erasure reads first, and deletes nothing if a read fails:
//
//  1. One scan of each master keeps the keys whose names have the tenant's prefix, or start with the id of an unnamed
//     child (inventory.go).
//  2. An unnamed child is the tenant's if its events name one of the tenant's workflows as the parent, or if its id starts
//     with the id of one of their runs. Either is enough, because the events of each side may be gone (workflows.go).
//  3. The indexes of those workflows list configs with other names (configs.go).
//  4. Events and Temporal say which of those workflows are open (open.go).
//
// It stores no progress. Instead it deletes the evidence last, so that a second run finds what is left: indexes after
// their configs, and the sessions and events of a workflow after those of its descendants (remove.go).
package erasure
