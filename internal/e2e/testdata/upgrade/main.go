// Command upgrade runs a worker, prints events, or writes and reads data in Redis. The tests build
// it with each release and with this version, so this file uses only the API of the first release.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"os"
	"time"

	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func main() {
	ctx := context.Background()
	plugin := must(worker.NewPlugin(worker.Options{}))
	command, args := os.Args[1], os.Args[2:]
	switch command {
	case "work":
		work(plugin, args[0], len(args) > 1 && args[1] == "workflows")
	case "watch":
		watch(ctx, plugin, args[0])
	case "save":
		open(ctx, plugin, args[0]).save(ctx, args[1])
	case "read":
		all := open(ctx, plugin, args[0]).read(ctx)
		check(json.NewEncoder(os.Stdout).Encode(all))
	}
	err := plugin.Close(ctx)
	if isExpected := os.Getenv("CLOSE_MAY_FAIL") != "" && errors.Is(err, net.ErrClosed); !isExpected {
		check(err)
	}
}

// laterWorkflows are the workflows in the files that only later releases are built with.
var laterWorkflows []any

// work serves a task queue until standard input ends.
func work(plugin *worker.Plugin, queue string, onlyWorkflows bool) {
	c := must(client.Dial(client.Options{
		HostPort: os.Getenv("TEMPORAL_ADDRESS"), Logger: sdklog.NewStructuredLogger(slog.Default()), Plugins: []client.Plugin{plugin},
	}))
	defer c.Close()
	w := sdkworker.New(c, queue, sdkworker.Options{
		MaxConcurrentActivityExecutionSize: 4, // so that one process cannot take all
		LocalActivityWorkerOnly:            onlyWorkflows,
		DeadlockDetectionTimeout:           10 * time.Second,
	})
	w.RegisterWorkflow(Rounds)
	w.RegisterActivity(Section)
	w.RegisterWorkflow(Tries)
	w.RegisterActivity(Try)
	w.RegisterActivity(Visit)
	for _, later := range laterWorkflows {
		w.RegisterWorkflow(later)
	}
	check(w.Start())
	fmt.Println("ready")
	must(io.Copy(io.Discard, os.Stdin))
	w.Stop()
}

// Rounds runs critical sections in parallel. Each signal has their number, and 0 ends the workflow.
func Rounds(ctx workflow.Context, monitor redisstate.Ref) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
	})
	ctx = interceptors.WithPolicy(interceptors.WithConfig(ctx, monitor), interceptors.Critical)
	for {
		var n int
		workflow.GetSignalChannel(ctx, "round").Receive(ctx, &n)
		if n == 0 {
			return nil
		}
		var sections []workflow.Future
		for range n {
			sections = append(sections, workflow.ExecuteActivity(ctx, Section))
		}
		for _, section := range sections {
			if err := section.Get(ctx, nil); err != nil {
				return err
			}
		}
	}
}

// Section is a critical section. It connects to the test's monitor, whose address is the config, and
// ends when the monitor replies.
func Section(ctx context.Context) error {
	monitor, err := activities.Config[string](ctx)
	if err != nil {
		return err
	}
	return Visit(ctx, *monitor)
}

// Visit is a section that gets the monitor's address as its argument.
func Visit(ctx context.Context, monitor string) error {
	fence, _ := activities.Fence(ctx) // 0 without a lock, which the monitor rejects where it expects one
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", monitor)
	if err != nil {
		return err
	}
	defer conn.Close()
	fmt.Fprintln(conn, os.Getpid(), fence)
	_, err = bufio.NewReader(conn).ReadString('\n')
	return err
}

// Tries runs activities with three attempts, and returns which of them succeeded.
func Tries(ctx workflow.Context, dir string, n int) ([]bool, error) {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: 30 * time.Second, ScheduleToCloseTimeout: 2 * time.Minute,
		RetryPolicy: &temporal.RetryPolicy{InitialInterval: 100 * time.Millisecond, BackoffCoefficient: 1, MaximumAttempts: 3},
	})
	ctx = interceptors.WithPolicy(ctx, interceptors.Critical)
	var all []workflow.Future
	for i := range n {
		file, succeeds := fmt.Sprint(dir, "/", i), i%2 == 0
		all = append(all, workflow.ExecuteActivity(ctx, Try, file, succeeds))
	}
	var succeeded []bool
	for _, one := range all {
		succeeded = append(succeeded, one.Get(ctx, nil) == nil)
	}
	return succeeded, nil
}

// Try adds a byte to a file for each run. It fails, but for the third run of one that succeeds.
func Try(_ context.Context, file string, succeeds bool) error {
	runs, _ := os.ReadFile(file)
	check(os.WriteFile(file, append(runs, '.'), 0o600))
	if succeeds && len(runs) == 2 {
		return nil
	}
	return fmt.Errorf("run %d fails", len(runs)+1)
}

// watch prints the events of a workflow up to its end.
func watch(ctx context.Context, plugin *worker.Plugin, id string) {
	hub := must(plugin.Subscriber(ctx))
	subscription := must(hub.Subscribe(ctx, id))
	fmt.Println("ready")
	out := json.NewEncoder(os.Stdout)
	for event := range subscription.Events() {
		check(out.Encode(event))
		if event.EndsWorkflow() {
			return
		}
	}
}

// host writes texts under one id with every kind of storage of package redisstate.
type host struct {
	id       string
	store    *redisstate.Store
	counters *redisstate.Counters
	session  *redisstate.Session
	states   *redisstate.Cache[string]
	parts    *redisstate.Cache[texts]
}

func open(ctx context.Context, plugin *worker.Plugin, id string) host {
	redis, options, err := plugin.Redis(ctx)
	check(err)
	sessions := must(plugin.Sessions(ctx))
	h := host{id: id, store: must(plugin.Store(ctx)), counters: must(plugin.Counters(ctx)), session: must(sessions.Open(id))}
	h.states = must(redisstate.NewCache(redis, redisstate.CacheOptions[string]{Kind: "text", TTL: time.Hour, Load: h.loadState}, options))
	h.parts = must(redisstate.NewAggregateCache(redis, redisstate.CacheOptions[texts]{Kind: "texts", TTL: time.Hour, Load: h.loadParts}, options))
	return h
}

// loadState and loadParts read the metadata and the session, which stand for the database.
func (h host) loadState(ctx context.Context, id string) (string, error) {
	text, err := h.store.Metadata(ctx, id)
	return string(text), err
}

func (h host) loadParts(ctx context.Context, _ string) (texts, error) {
	all, err := h.session.All(ctx)
	state := texts{Parts: map[string]string{}}
	for text := range all {
		state.Parts[text] = text
	}
	return state, err
}

// texts is a state with parts.
type texts = redisstate.Aggregate[string, string]

func (h host) save(ctx context.Context, text string) {
	refs := must(h.store.Set(ctx, redisstate.Entry{ID: h.id, Workflow: h.id, Value: text}))
	check(h.session.Set(ctx, text, refs[0]))
	check(h.store.SetMetadata(ctx, h.id, []byte(text), 0))
	must(h.counters.Incr(ctx, h.id, 1))
	check(h.counters.SetGauge(ctx, h.id, float64(len(text))))
	commit := func(context.Context) error { return nil }
	states := h.states.Changes()
	changeState(states, h.id, text)
	check(states.Commit(ctx, commit))
	must(h.parts.Get(ctx, h.id)) // caches the state, because the first release only writes a part into a cached state
	parts := h.parts.Changes()
	changePart(parts, h.id, text)
	check(parts.Commit(ctx, commit))
}

// found is the result of read.
type found struct {
	ByRef           map[string]string // by the text that was saved
	ByID            string
	OfWorkflow      int
	Metadata, State string
	Parts           map[string]string
	Counter         int64
	Gauge           float64
}

func (h host) read(ctx context.Context) found {
	f := found{ByRef: map[string]string{}}
	for text, value := range must(h.session.All(ctx)) {
		ref := must(redisstate.DecodeSession[redisstate.Ref](value))
		config := must(h.store.Get(ctx, ref.Key()))
		f.ByRef[text] = *must(redisstate.Decode[string](config))
	}
	newest := must(h.store.Get(ctx, redisstate.ID(h.id)))
	f.ByID = *must(redisstate.Decode[string](newest))
	f.OfWorkflow = must(h.store.Count(ctx, redisstate.Scope{Workflow: h.id}))
	f.Metadata = string(must(h.store.Metadata(ctx, h.id)))
	f.State = must(h.states.Get(ctx, h.id))
	f.Parts = must(h.parts.Get(ctx, h.id)).Parts
	numbers := must(h.counters.Snapshot(ctx))
	f.Counter, f.Gauge = numbers.Counters[h.id], numbers.Gauges[h.id]
	return f
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
