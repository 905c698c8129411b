package workflowrun

import (
	"slices"

	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
)

// WithLock implements interceptors.WithLock.
func WithLock(ctx workflow.Context, name string) workflow.Context {
	return withName(ctx, &nameList{name: name})
}

// WithLimit implements interceptors.WithLimit.
func WithLimit(ctx workflow.Context, name string, n int) workflow.Context {
	return withName(ctx, &nameList{name: name, permits: n, isLimit: true})
}

// nameList is a linked list of the calls of WithLock and WithLimit on a context, newest first. A call takes constant time
// however many precede it, so that a loop over too many names reaches its activity and fails there. Otherwise the SDK
// would report a deadlock, again and again.
type nameList struct {
	name    string
	permits int
	isLimit bool
	earlier *nameList

	ctx    workflow.Context // the context that the call has returned
	parent workflow.Context // that context without the list
}

func withName(ctx workflow.Context, list *nameList) workflow.Context {
	list.earlier, _ = ctx.Value(namedKey).(*nameList)
	if list.earlier == nil {
		ctx = requirePluginForLocks(ctx)
	}
	if list.earlier != nil && list.earlier.ctx == ctx {
		list.parent = list.earlier.parent // replace the earlier context, so that the chain of contexts does not grow
	} else {
		list.parent = workflow.WithValue(ctx, passageKey, passageOf(ctx)) // the next lookup of the passage ends here
	}
	list.ctx = withSetting(list.parent, namedKey, list)
	return list.ctx
}

// named returns the locks and limits in the order of the calls. Of several calls for one limit, only the last counts.
func (l *nameList) named() *callheader.Named {
	var all callheader.Named
	hasLimit := make(map[string]bool)
	for ; l != nil; l = l.earlier {
		switch {
		case !l.isLimit:
			all.Locks = append(all.Locks, l.name)
		case !hasLimit[l.name]:
			hasLimit[l.name] = true
			all.Limits = append(all.Limits, callheader.Limit{Name: l.name, Permits: l.permits})
		}
	}
	slices.Reverse(all.Locks)
	slices.Reverse(all.Limits)
	return &all
}
