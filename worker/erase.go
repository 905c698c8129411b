package worker

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"google.golang.org/grpc/connectivity"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/temporalapi/erasure"
	"github.com/compozy/temporal-redis/notifier"
)

// ErrOpenWorkflows is wrapped by the error of [Plugin.Erase] if the tenant has open workflows.
var ErrOpenWorkflows = erasure.ErrOpenWorkflows

// EraseOptions are the options of [Plugin.Erase]. The zero value works.
type EraseOptions struct {
	// DryRun deletes nothing, and reports what would be deleted. Open workflows are then no error. Defaults to false.
	DryRun bool
	// Force erases without a check for open workflows. Those may fail, and write data again. Defaults to false.
	Force bool
	// Temporal is asked which of the tenant's workflows are open. Defaults to the connection of a client that has the
	// plugin. Without either, a workflow counts as open if Redis has its events or its record, and no final event. That
	// includes a termination that the plugin has not seen.
	Temporal client.Client
	// OnProgress is called after each round trip, with how many keys were read and deleted so far. Its calls do not overlap,
	// and Erase waits for them. Defaults to none.
	OnProgress func(scanned, deleted int)
}

// EraseReport is the result of [Plugin.Erase]. Its texts are for people, and may change.
type EraseReport struct {
	// Deleted counts what was deleted by its kind, such as "configs". It is empty if nothing was found.
	Deleted map[string]int
	// OtherConfigs has the ids of the deleted configs that the tenant's workflows have saved under other names.
	OtherConfigs []string
	// Open has the ids of the tenant's open workflows.
	Open []string
	// Expiring describes what Erase cannot delete, and when that expires.
	Expiring []string
}

// Erase deletes a tenant's data from Redis, on all masters. prefix is the start of the tenant's names, and has to end
// with a slash, so that "customer-7/" cannot match "customer-70/". Erase deletes:
//
//   - the configs with all their versions, metadata, cached states, locks and limits whose names have the prefix;
//   - the events, sessions and records of the workflows whose ids have the prefix, and of their unnamed descendants;
//   - the configs that those workflows have saved under other names, unless other workflows have saved or use them too,
//     or the name has the prefix of another tenant's workflows.
//
// It scans all keys, and reads the events of all unnamed children in the namespace. Each round trip has a timeout, and only ctx bounds the whole
// call. After an error the report has what was deleted so far, and a second call finds the rest. Other processes may
// still have the tenant's configs and events in memory.
//
// On one local Redis and a busy machine with two cores, erasing 1,000 configs took 0.3 s beside 100,000 other keys, and
// 2.8 s beside a million. Reading the events of 100,000 unnamed children took 12 s.
//
// To delete less, [redisstate.Store.Delete] removes one config id with all its versions, and
// [redisstate.Store.DeleteWorkflow] the configs of one workflow.
//
// Errors wrap [ErrOpenWorkflows], [ErrInvalidOptions], redisstate.ErrUnavailable or redisstate.ErrDenied, or come from Temporal.
func (p *Plugin) Erase(ctx context.Context, prefix string, o EraseOptions) (EraseReport, error) {
	if len(prefix) < 2 || !strings.HasSuffix(prefix, "/") || keys.Check("prefix", prefix) != nil {
		return EraseReport{}, fmt.Errorf("worker: erase: %w: the prefix is %.100q; use a tenant's id and a slash, such as customer-7/",
			ErrInvalidOptions, prefix)
	}
	rt, err := p.openKeys(ctx)
	if err != nil {
		return EraseReport{}, err
	}
	if err := rt.conns.configs.Check(ctx); err != nil { // its error explains why Redis does not respond
		return EraseReport{}, err
	}
	// Send what this process has buffered, so that it is erased too. A full Redis rejects that, but still deletes.
	flushing, cancel := context.WithTimeout(ctx, p.options.FlushTimeout)
	defer cancel()
	_ = rt.publisher.Flush(flushing)
	p.flushUses(flushing, rt)

	hubs := &hubsByPrefix{plugin: p, rt: rt}
	defer hubs.close()
	options := erasure.Options{
		Prefix: prefix, DryRun: o.DryRun, Force: o.Force, OnProgress: o.OnProgress,
		Redis: rt.conns.configs.Client(), Space: rt.space, Store: rt.store, Temporal: p.temporalFor(o),
		ChannelPrefix: p.options.ChannelPrefix, States: hubs.states, WorkflowID: p.options.WorkflowID,
	}
	for _, master := range rt.conns.lockMasters {
		options.LockMasters = append(options.LockMasters, master.Client())
	}
	report, err := erasure.Run(ctx, options)
	if err != nil {
		err = fmt.Errorf("worker: erase: %w", err)
	}
	return EraseReport(report), err
}

// temporalFor returns the server that knows the open workflows, or nil.
func (p *Plugin) temporalFor(o EraseOptions) erasure.Temporal {
	if o.Temporal != nil {
		return o.Temporal
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	known := p.sweeps.current.Load()
	if known == nil || known.conn.GetState() == connectivity.Shutdown || p.options.Redis.Namespace != "" && p.options.TemporalNamespace == "" {
		return nil
	}
	return erasure.Connection{Service: workflowservice.NewWorkflowServiceClient(known.conn), Namespace: p.namespace}
}

// hubsByPrefix reads the events of a namespace under any channel prefix. It is safe for concurrent use.
type hubsByPrefix struct {
	plugin *Plugin
	rt     *runtime

	mu     sync.Mutex
	others map[string]*notifier.Hub
}

func (h *hubsByPrefix) states(ctx context.Context, channelPrefix, workflowID string) ([]notifier.Event, error) {
	hub, err := h.of(channelPrefix)
	if err != nil {
		return nil, err
	}
	return hub.States(ctx, workflowID)
}

func (h *hubsByPrefix) of(channelPrefix string) (*notifier.Hub, error) {
	if channelPrefix == h.plugin.options.ChannelPrefix {
		return h.rt.hub, nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if hub := h.others[channelPrefix]; hub != nil {
		return hub, nil
	}
	options := h.plugin.options.forSubscriber()
	options.Namespace, options.ChannelPrefix = h.rt.options.Namespace, channelPrefix
	hub, err := notifier.NewSubscriber(h.rt.conns.configs.Client(), options)
	if err != nil {
		return nil, err
	}
	if h.others == nil {
		h.others = make(map[string]*notifier.Hub)
	}
	h.others[channelPrefix] = hub
	return hub, nil
}

func (h *hubsByPrefix) close() {
	for _, hub := range h.others {
		_ = hub.Close() // it has no subscriptions
	}
}
