package erasure

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// ErrOpenWorkflows means that the tenant has open workflows.
var ErrOpenWorkflows = errors.New("the tenant has open workflows")

// Options say what to erase, and where.
type Options struct {
	Prefix        string // ends with a slash
	DryRun, Force bool
	OnProgress    func(scanned, deleted int) // may be nil

	Redis       redis.UniversalClient
	LockMasters []redis.UniversalClient
	Space       keys.Space
	Store       *redisstate.Store
	Temporal    Temporal // may be nil

	// ChannelPrefix is that of the plugin. Events under other prefixes are erased too.
	ChannelPrefix string
	// States reads the events of a workflow, as Hub.States does. It is called concurrently.
	States func(ctx context.Context, channelPrefix, workflowID string) ([]notifier.Event, error)
	// WorkflowID is worker.Options.WorkflowID, and may be nil.
	WorkflowID func(temporalWorkflowID string) string
}

// Report is the result of an erasure; see worker.EraseReport.
type Report struct {
	Deleted      map[string]int
	OtherConfigs []string
	Open         []string
	Expiring     []string
}

// erasure is one call of Run.
type erasure struct {
	Options
	report Report

	mu               sync.Mutex // for goroutines that scan or read concurrently
	scanned, deleted int
}

// Run erases a tenant. After an error the report has what was deleted until then.
func Run(ctx context.Context, o Options) (Report, error) {
	e := &erasure{Options: o, report: Report{Deleted: make(map[string]int)}}
	err := e.run(ctx)
	return e.report, err
}

func (e *erasure) run(ctx context.Context) error {
	found, err := e.takeInventory(ctx)
	if err != nil {
		return err
	}
	tenant, err := e.findWorkflows(ctx, found)
	if err != nil {
		return err
	}
	configs, err := e.findSavedConfigs(ctx, found, tenant)
	if err != nil {
		return err
	}
	if !e.Force {
		if e.report.Open, err = e.findOpen(ctx, tenant); err != nil {
			return err
		}
	}
	if open := e.report.Open; len(open) > 0 && !e.DryRun {
		return fmt.Errorf("%w, such as %.100q (%d in all); they would fail without their data, or write it again", ErrOpenWorkflows, open[0], len(open))
	}

	e.expires("the tenant's workflow ids in the events of other workflows, as a parent or the holder of a lock: with those events")
	e.expires("the tenant's names in shared locks, in the reports of limits and in accounts: within a day")
	if found.hasPayloads {
		e.expires("large payloads, which are stored by content and not by tenant: after ExternalPayloads.TTL, 90 days by default")
	}
	return e.remove(ctx, found, tenant, configs)
}

func (e *erasure) hasPrefix(name string) bool { return strings.HasPrefix(name, e.Prefix) }

func (e *erasure) expires(what string) { e.report.Expiring = append(e.report.Expiring, what) }

// advance reports progress. Calls of OnProgress do not overlap.
func (e *erasure) advance(scanned, deleted int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.scanned += scanned
	e.deleted += deleted
	if e.OnProgress != nil {
		e.OnProgress(e.scanned, e.deleted)
	}
}

// maxBatch is how many keys a step of SCAN examines, and how many commands a pipeline has.
const maxBatch = 1000

// concurrentReads is how many workflows are looked up at a time.
const concurrentReads = 8

func wrap(ctx context.Context, op string, err error) error { return rediserr.Wrap(ctx, op, "any", err) }
