package health

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/slotmap"
)

// ClassifyUnknownReplies adds a hook to client that sends a probe when a command gets an unrecognized error reply. If
// Redis rejects the probe too, the caller gets the command's error with the class Unavailable. The hook works even if
// the monitor was not started. Add it after the hooks that classify errors. Calling stop disables it.
func ClassifyUnknownReplies(client redis.UniversalClient, monitor *Monitor, o Options) (stop func()) {
	h := &unknownReplies{client: client, key: writtenKey{space: o.Space}}
	if o.Host {
		h.onlyPrefix = o.Space.Namespace() + ":"
	}
	h.monitor.Store(monitor)
	client.AddHook(h)
	return func() { h.monitor.Store(nil) }
}

// unknownReplies implements redis.Hook.
type unknownReplies struct {
	client     redis.UniversalClient
	key        writtenKey
	onlyPrefix string                  // only errors for keys with this prefix are examined; other keys are the application's
	monitor    atomic.Pointer[Monitor] // nil after stop
}

func (*unknownReplies) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h *unknownReplies) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	// The hook was stopped. go-redis cannot remove a hook, but it rebuilds the chain whenever a hook is added, so drop
	// out of the chain now.
	if h.monitor.Load() == nil {
		return next
	}
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if rediserr.IsUnknownReply(err) && h.examines(cmd) && h.isOutage(ctx) {
			return rediserr.AsOutage(err)
		}
		return err
	}
}

func (h *unknownReplies) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	if h.monitor.Load() == nil {
		return next
	}
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		if err == nil {
			return nil
		}
		isUnknown := rediserr.IsUnknownReply(err) || slices.ContainsFunc(cmds, hasUnknownReply)
		if !isUnknown || !slices.ContainsFunc(cmds, h.examines) || !h.isOutage(ctx) {
			return err
		}
		for _, cmd := range cmds {
			cmd.SetErr(rediserr.AsOutage(cmd.Err()))
		}
		return rediserr.AsOutage(err)
	}
}

func hasUnknownReply(cmd redis.Cmder) bool { return rediserr.IsUnknownReply(cmd.Err()) }

// examines reports whether an unknown reply to a command is worth a probe.
func (h *unknownReplies) examines(cmd redis.Cmder) bool {
	switch cmd.Name() {
	case "hello", "auth", "select", "client", "readonly":
		// These commands set up a connection. If one fails, the command that needed the connection gets the error.
		return false
	case "ping":
		return true
	}
	return slices.ContainsFunc(cmd.Args(), func(arg any) bool {
		text, _ := arg.(string)
		return strings.HasPrefix(text, h.onlyPrefix)
	})
}

// isOutage reports whether Redis rejects more than the command that has just failed.
func (h *unknownReplies) isOutage(ctx context.Context) bool {
	monitor := h.monitor.Load()
	if monitor == nil || IsProbe(ctx) {
		return false
	}
	if status := monitor.Status(); status.State != Up && status.Reason == rediserr.ReasonRefused {
		return true // do not probe, because a probe could succeed just after the outage that caused this error
	}

	err := h.probe(ctx)
	// Probe once more, because the failed command may have broken the connection: Redis closes it after a request that
	// is too large.
	if rediserr.ReasonOf(err) == rediserr.ReasonConnection {
		err = h.probe(ctx)
	}
	return err != nil // a probe that ran out of time counts as rejected too; the caller's retry probes again
}

// probe sends a test write immediately. It uses the caller's client and goroutine, because the next probe of the
// Monitor may be 0.1 s away.
func (h *unknownReplies) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, probeKey{}, true), probeTimeout)
	defer cancel()
	err := h.key.write(ctx, h.client)
	cluster, isCluster := h.client.(*redis.ClusterClient)
	if err != nil || !isCluster {
		return err
	}
	return slotmap.ForEachMaster(ctx, cluster, func(ctx context.Context, master *redis.Client) error {
		if err := h.key.writeTo(ctx, cluster, master); rediserr.ReasonOf(err) == rediserr.ReasonRefused {
			return err
		}
		return nil // ignore other errors: a master that does not respond cannot have sent the unknown reply
	})
}
