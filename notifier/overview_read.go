package notifier

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// This file has what an Overview reads from Redis. All of it runs on the goroutine of Overview.run.

const (
	// maxRunning and maxEnded limit the workflows of an overview: the newest that run, and the newest that have failed or
	// ended, each.
	maxRunning, maxEnded = 100_000, 10_000
	// parallelReads is the number of logs that are read at the same time, and readsAtOnce the number of those that are
	// read before the next messages are applied.
	parallelReads, readsAtOnce = 8, 256
	// firstEntries is how many entries of a log are read besides the snapshot, for the errors of earlier attempts.
	firstEntries = 64
	// comparedAtOnce is the number of logs whose ends one round trip asks for.
	comparedAtOnce = 1000
)

// compare makes the workflows those of the index, and reads the logs that have events which it does not know. It reads
// what it can also after a failure, which may be that of one master of a Cluster.
func (o *Overview) compare() error {
	return cmp.Or(o.findUnread(), o.catchUp())
}

func (o *Overview) findUnread() error {
	began := time.Now()
	ids, err := o.readIndex()
	if err != nil {
		return err
	}
	known := o.keepOnly(ids, began.Add(-o.hub.listEvery))
	for id := range ids {
		if _, ok := known[id]; !ok {
			o.unread[id] = struct{}{}
		}
	}
	for part := range slices.Chunk(slices.Collect(maps.Keys(known)), comparedAtOnce) {
		ends, err := o.readEnds(part)
		if err != nil {
			return err
		}
		for i, id := range part {
			if ends[i] != known[id] {
				o.unread[id] = struct{}{}
			}
		}
	}
	return nil
}

// readIndex returns the ids of the workflows that run, have failed or have ended recently.
func (o *Overview) readIndex() (map[string]bool, error) {
	space := o.hub.log.space
	recently := strconv.FormatInt(time.Now().Add(-endedFor).UnixMilli(), 10)
	ids := make(map[string]bool)
	for _, newest := range []redis.ZRangeArgs{
		{Key: space.Active(), Start: 0, Stop: maxRunning - 1, Rev: true}, // before the others: a workflow that ends moves to those
		{Key: space.Failed(), Start: 0, Stop: maxEnded - 1, Rev: true},
		{Key: space.Ended(), ByScore: true, Start: "+inf", Stop: recently, Rev: true, Count: maxEnded},
	} {
		err := o.hub.query(o.ctx, "list workflows", func(ctx context.Context) error {
			members, err := o.hub.log.client.ZRangeArgs(ctx, newest).Result()
			for _, id := range members {
				ids[id] = true
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// keepOnly forgets the workflows that are not in the index, but for children of those that are, and for those that
// had an event after a time: the index is written after the log. It returns the last known id in each log.
func (o *Overview) keepOnly(index map[string]bool, after time.Time) (ends map[string]int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	ends = make(map[string]int64, len(o.workflows))
	room := maxEnded // for children
	for id, w := range o.workflows {
		switch {
		case index[id], w.Updated.After(after):
		case index[w.ParentID] && room > 0:
			room--
		default:
			delete(o.workflows, id)
			continue
		}
		ends[id] = w.at.id
	}
	return ends
}

// readEnds returns the id of the last entry in the log of each workflow id, 0 if there is no log.
func (o *Overview) readEnds(workflowIDs []string) (ends []int64, err error) {
	ends = make([]int64, len(workflowIDs))
	err = o.hub.query(o.ctx, "compare logs", func(ctx context.Context) error {
		pipe := o.hub.log.client.Pipeline()
		replies := make([]*redis.StringCmd, len(workflowIDs))
		for i, id := range workflowIDs {
			replies[i] = pipe.Get(ctx, o.hub.log.space.Events(id).Seq)
		}
		cmds, err := pipe.Exec(ctx)
		for i, reply := range replies {
			ends[i], _ = reply.Int64() // absent: 0
		}
		return rediserr.PipelineError(err, cmds)
	})
	return ends, err
}

// catchUp reads the logs that are unread now, and applies the messages that come meanwhile. It leaves the logs that these
// call for to its next call, since under load there is no end of them.
func (o *Overview) catchUp() error {
	o.receiveWaiting()
	for ids := range slices.Chunk(slices.Collect(maps.Keys(o.unread)), readsAtOnce) {
		if err := o.read(ids); err != nil {
			return err
		}
		o.receiveWaiting()
	}
	return nil
}

func (o *Overview) receiveWaiting() {
	for range len(o.messages) {
		o.receive(<-o.messages)
	}
}

// read reads logs. Those that it cannot read stay unread.
func (o *Overview) read(ids []string) error {
	newest := firstEntries
	if o.options.OnEvent != nil { // it gets all events
		newest = 0
	}
	views := make([]*view, len(ids))
	errs := make([]error, len(ids))
	group, ctx := errgroup.WithContext(o.ctx)
	group.SetLimit(parallelReads)
	for i, id := range ids {
		group.Go(func() error {
			views[i], errs[i] = o.hub.load(ctx, id, newest, true)
			if isOfOneKey(errs[i]) {
				views[i], errs[i] = new(view), nil
			}
			if rediserr.ReasonOf(errs[i]) == rediserr.ReasonTimeout { // the others would wait as long
				return errs[i]
			}
			return nil // other masters of a Cluster may answer
		})
	}
	err := cmp.Or(group.Wait(), cmp.Or(errs...))
	for i, id := range ids {
		if views[i] != nil {
			delete(o.unread, id)
			o.replace(id, views[i])
		}
	}
	return err
}

// isOfOneKey reports whether Redis has refused to read a log because one of its keys has another type.
func isOfOneKey(err error) bool {
	e, ok := errors.AsType[*rediserr.Error](err)
	return ok && rediserr.Code(e.Err) == "WRONGTYPE"
}

// replace makes a workflow anew from its log.
func (o *Overview) replace(workflowID string, v *view) {
	w := o.listedOf(v)
	o.change(func() []Event {
		before := o.workflows[workflowID]
		if v.epoch == "" { // the log has expired
			delete(o.workflows, workflowID)
			return nil
		}
		o.workflows[workflowID] = w
		switch {
		case o.options.OnEvent == nil:
			return nil
		case before != nil:
			return o.hub.resume(workflowID, beginning{at: atPosition, from: before.at, seen: before.numbers}, v).events
		case w.Ended() && w.Updated.Before(o.began):
			return nil
		}
		return o.hub.resume(workflowID, beginning{at: atSnapshot, since: o.began}, v).events
	})
}

// listedOf returns the workflow that a log tells of.
func (o *Overview) listedOf(v *view) *listed {
	t := newTracker(v)
	events := t.snapshot(v.epoch) // what is older than the entries
	events = append(events, o.hub.readEntries(v, t, nil)...)
	t.mark(events)
	w := &listed{at: position{epoch: v.epoch, id: v.seq}, numbers: t.numbers}
	w.numbers.add(v.states)
	for _, ev := range events {
		w.Apply(ev)
	}
	w.forgetPast()
	return w
}
