package redisstate_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/redisstate"
)

// Task is a config of the application.
type Task struct {
	ID    string `json:"id"`
	Model string `json:"model"`
}

// connectEmbedded starts an embedded Redis for an example. It returns the options for its users.
func connectEmbedded(name string) (*redisstate.Conn, redisstate.Options) {
	// With the plugin, take the client and the options from plugin.Redis instead.
	options, err := redisstate.OptionsFromEnv(redisstate.Options{URL: "embedded://" + name, Registerer: prometheus.NewRegistry()}, nil)
	if err != nil {
		log.Fatal(err)
	}
	conn, err := redisstate.Connect(context.Background(), options)
	if err != nil {
		log.Fatal(err)
	}
	return conn, options
}

func openEmbedded(name string) (*redisstate.Store, func()) {
	conn, options := connectEmbedded(name)
	store, err := redisstate.NewStore(conn.Client(), options)
	if err != nil {
		log.Fatal(err)
	}
	return store, func() {
		_ = store.Close()
		_ = conn.Close()
	}
}

func Example() {
	ctx := context.Background()
	// With the plugin, take the client and the options from plugin.Redis instead.
	options, err := redisstate.OptionsFromEnv(redisstate.Options{URL: "embedded://example", Registerer: prometheus.NewRegistry()}, nil)
	if err != nil {
		log.Fatal(err)
	}
	conn, err := redisstate.Connect(ctx, options)
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	if err := conn.Check(ctx); err != nil { // fails if Redis is down or rejects the credentials
		log.Fatal(err)
	}
	store, err := redisstate.NewStore(conn.Client(), options)
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()

	tasks := redisstate.For[Task](store)
	ref, err := tasks.Set(ctx, "order-42", "charge", &Task{ID: "charge", Model: "small"})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := tasks.Set(ctx, "order-42", "charge", &Task{ID: "charge", Model: "large"}); err != nil {
		log.Fatal(err)
	}
	pinned, _, err := tasks.Get(ctx, ref.Key())
	if err != nil {
		log.Fatal(err)
	}
	current, _, err := tasks.Get(ctx, redisstate.ID("charge"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the ref still gives", pinned.Model)
	fmt.Println("the id gives", current.Model)
	// Output:
	// the ref still gives small
	// the id gives large
}

func ExampleConnect() {
	_, err := redisstate.Connect(context.Background(), redisstate.Options{URL: "http://localhost"})
	fmt.Println(err)
	// Output:
	// redisstate: invalid options: URL has no known scheme; use redis, rediss, unix, redis+sentinel, rediss+sentinel, redis+cluster, rediss+cluster or embedded, as in redis://localhost:6379
}

func ExampleOptionsFromEnv() {
	environment := map[string]string{"REDIS_URL": "redis://redis.internal:6379/1", "REDIS_TTL": "12h"}
	lookup := func(name string) (string, bool) {
		value, found := environment[name]
		return value, found
	}

	options, err := redisstate.OptionsFromEnv(redisstate.Options{TTL: time.Hour}, lookup) // code wins
	fmt.Println(options.URL, options.TTL, err)
	// Output:
	// redis://redis.internal:6379/1 1h0m0s <nil>
}

func ExampleOptions_Validate() {
	fmt.Println(redisstate.Options{}.Validate())
	// Output:
	// redisstate: invalid options: no Redis given; set REDIS_URL or the plugin's Options.Redis.URL (URL in redisstate.Options), for example redis://localhost:6379, or embedded:// for a Redis inside this process
}

func ExampleStore_Set() {
	store, closeAll := openEmbedded("set")
	defer closeAll()
	refs, err := store.Set(context.Background(),
		redisstate.Entry{ID: "charge", Workflow: "order-42", Value: Task{ID: "charge"}},
		redisstate.Entry{ID: "ship", Workflow: "order-42", Value: []byte(`{"id":"ship"}`), TTL: time.Hour},
	)
	fmt.Println(len(refs), refs[1].ID, err)

	_, err = store.Set(context.Background(), redisstate.Entry{ID: "", Value: 1})
	fmt.Println(err)
	// Output:
	// 2 ship <nil>
	// redisstate: set (config): entry 1 of 1: invalid key: config id is empty; give it a non-empty value
}

func ExampleStore_Scan() {
	ctx := context.Background()
	store, closeAll := openEmbedded("scan")
	defer closeAll()
	if _, err := store.Set(ctx, redisstate.Entry{ID: "charge", Workflow: "order-42", Value: 1}); err != nil {
		log.Fatal(err)
	}
	for key, err := range store.Scan(ctx, redisstate.Scope{Workflow: "order-42"}) {
		fmt.Println(key.ID, err)
	}
	// Output:
	// charge <nil>
}

func ExampleNewContext() {
	store, closeAll := openEmbedded("context")
	defer closeAll()
	ctx := redisstate.NewContext(context.Background(), store)

	_, found := redisstate.StoreFromContext(ctx)
	fmt.Println(found)
	// Output:
	// true
}

func ExampleSession() {
	ctx := context.Background()
	conn, options := connectEmbedded("session")
	defer conn.Close()
	sessions, err := redisstate.NewSessions(conn.Client(), options)
	if err != nil {
		log.Fatal(err)
	}
	session, err := sessions.Open(redisstate.ExecutionID("order-42", "0f6f"))
	if err != nil {
		log.Fatal(err)
	}
	if err := session.SetMany(ctx, map[string]any{"seat": 12, "task": Task{ID: "charge"}}); err != nil {
		log.Fatal(err)
	}
	seat, err := redisstate.SessionGet[int](ctx, session, "seat")
	fmt.Println(seat, err)
	_, err = redisstate.SessionGet[Task](ctx, session, "none")
	fmt.Println(errors.Is(err, redisstate.ErrNotFound))
	// Output:
	// 12 <nil>
	// true
}

func ExampleCounters() {
	ctx := context.Background()
	conn, options := connectEmbedded("counters")
	defer conn.Close()
	counters, err := redisstate.NewCounters(conn.Client(), options)
	if err != nil {
		log.Fatal(err)
	}
	prometheus.MustRegister(counters.Collector()) // redis_shared_total{name="tokens_used"}
	total, err := counters.Incr(ctx, "tokens_used", 150)
	if errors.Is(err, redisstate.ErrOutcomeUnknown) {
		log.Print("counted once or not at all") // a retry might count twice
	}
	fmt.Println(total, err)
	// Output:
	// 150 <nil>
}

// The cache reads rows of the application's database through Redis. A transaction changes one.
func ExampleCache() {
	ctx := context.Background()
	conn, options := connectEmbedded("cache")
	defer conn.Close()
	type state struct{ Status string }
	table := map[string]state{"exec-1": {"RUNNING"}} // stands for PostgreSQL
	cache, err := redisstate.NewCache(conn.Client(), redisstate.CacheOptions[state]{
		Kind: "workflow",
		Load: func(_ context.Context, id string) (state, error) {
			return table[id], nil // give a real query a timeout: the context lacks the caller's deadline
		},
	}, options)
	if err != nil {
		log.Fatal(err)
	}
	defer cache.Close()
	for range 2 { // the first Get calls Load, and the second reads from Redis
		s, err := cache.Get(ctx, "exec-1")
		fmt.Println(s.Status, err)
	}
	err = cache.Change(ctx, []string{"exec-1"}, func(context.Context) (map[string]state, error) {
		table["exec-1"] = state{"SUCCESS"} // stands for BEGIN, UPDATE, COMMIT
		return nil, nil
	})
	s, getErr := cache.Get(ctx, "exec-1")
	fmt.Println(s.Status, err, getErr)
	// Output:
	// RUNNING <nil>
	// RUNNING <nil>
	// SUCCESS <nil> <nil>
}
