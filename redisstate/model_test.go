package redisstate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"pgregory.net/rapid"
)

func TestStore_behaves_like_a_map_on_embedded_Redis(t *testing.T) {
	t.Parallel()
	for name, format := range storedFormats(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := newServer(t)
			client := newClient(t, server)
			rapid.Check(t, func(t *rapid.T) {
				server.FlushAll()
				checkModel(t, client, format, func(d time.Duration) error {
					server.FastForward(d)
					return nil
				})
			})
		})
	}
}

// modelTTL is the Options.TTL of the stores.
const modelTTL = 2 * time.Hour

var (
	anyID             = rapid.SampledFrom([]string{"a", "a:1", "{x}"})
	anyWorkflow       = rapid.SampledFrom([]string{"w1", "w2"})
	anyWorkflowOrNone = rapid.SampledFrom([]string{"", "w1", "w2"})
	anyEntryTTL       = rapid.SampledFrom([]time.Duration{0, time.Hour, 4 * time.Hour})
	anyExtension      = rapid.SampledFrom([]time.Duration{0, time.Hour, 8 * time.Hour})
)

// modelRun calls random methods of stores and of the model, and compares the results.
type modelRun struct {
	ctx    context.Context
	model  *model
	exact  *Store                    // has no near cache, so it must agree with the model
	cached *Store                    // may also serve references that Redis has lost
	pass   func(time.Duration) error // lets time pass in Redis
}

func checkModel(t *rapid.T, client redis.UniversalClient, format Options, pass func(time.Duration) error) {
	m := newModel()
	open := func(nearCacheBytes int64) *Store {
		o := format
		o.Logger = quiet().Logger
		o.Registerer = quiet().Registerer
		o.NearCacheBytes = nearCacheBytes
		o.TTL = modelTTL
		o.FixedTTL = true // the model does not know when reads extend
		store, err := NewStore(client, o)
		if err != nil {
			t.Fatal(err)
		}
		store.keys.index.now = func() time.Time { return time.Now().Add(m.now) }
		return store
	}
	r := modelRun{ctx: context.Background(), model: m, exact: open(noNearCache), cached: open(DefaultNearCacheBytes), pass: pass}
	defer r.exact.Close()
	defer r.cached.Close()

	t.Repeat(map[string]func(*rapid.T){
		"set":               r.set,
		"get":               r.getByID,
		"get by ref":        r.getByRef,
		"get many":          r.getMany,
		"delete":            func(t *rapid.T) { r.delete(t, r.cached, drawID(t)) },
		"delete by ref":     func(t *rapid.T) { r.delete(t, r.exact, r.drawRef(t)) },
		"delete a workflow": r.deleteWorkflow,
		"scan":              func(t *rapid.T) { r.scan(t, Scope{}) },
		"scan a prefix":     func(t *rapid.T) { r.scan(t, Scope{Prefix: "a"}) },
		"scan a workflow":   func(t *rapid.T) { r.scan(t, Scope{Workflow: anyWorkflow.Draw(t, "workflow")}) },
		"count":             r.count,
		"ttl":               r.ttl,
		"extend":            r.extend,
		"extend a workflow": r.extendWorkflow,
		"pass time":         r.passTime,
	})
}

func drawID(t *rapid.T) Key { return ID(anyID.Draw(t, "id")) }

// drawRef returns the key of a reference that Set has returned.
func (r modelRun) drawRef(t *rapid.T) Key {
	refs := r.model.knownRefs()
	if len(refs) == 0 {
		t.Skip("no ref yet") // rapid chooses another action
	}
	return rapid.SampledFrom(refs).Draw(t, "ref").Key()
}

func (r modelRun) set(t *rapid.T) {
	entries := make([]Entry, rapid.IntRange(1, 4).Draw(t, "entries"))
	for i := range entries {
		entries[i] = Entry{
			ID:       anyID.Draw(t, "id"),
			Workflow: anyWorkflowOrNone.Draw(t, "workflow"),
			Value:    rapid.IntRange(0, 2).Draw(t, "value"),
			TTL:      anyEntryTTL.Draw(t, "ttl"),
		}
	}
	writer := rapid.SampledFrom([]*Store{r.exact, r.cached}).Draw(t, "writer")
	refs, err := writer.Set(r.ctx, entries...)
	if err != nil {
		t.Fatalf("set: got %v", err)
	}
	for i, e := range entries {
		r.model.set(refs[i], modelEntry{value: e.Value.(int), workflow: e.Workflow, ttl: cmp.Or(e.TTL, modelTTL)})
	}
}

func (r modelRun) getByID(t *rapid.T) {
	key := drawID(t)
	want, exists := r.model.live(key.ID)
	for _, store := range []*Store{r.exact, r.cached} {
		config, err := store.Get(r.ctx, key)
		if !exists {
			wantNotFound(t, key, err)
			continue
		}
		if err != nil || !hasValue(config, want.value) || config.Workflow != want.workflow {
			t.Fatalf("%v: got %s of %q, %v; want %+v", key, config.JSON(), config.Workflow, err, want)
		}
	}
}

func (r modelRun) getByRef(t *rapid.T) {
	key := r.drawRef(t)
	want, exists := r.model.read(key)
	for _, store := range []*Store{r.exact, r.cached} {
		config, err := store.Get(r.ctx, key)
		fromMemory := store == r.cached && err == nil
		if !exists && !fromMemory {
			wantNotFound(t, key, err)
			continue
		}
		if err != nil || !hasValue(config, want) || config.Ref.Key() != key {
			t.Fatalf("%v: got %s as %v, %v; want %d", key, config.JSON(), config.Ref, err, want)
		}
	}
}

func (r modelRun) getMany(t *rapid.T) {
	keys := []Key{drawID(t), drawID(t), r.drawRef(t)}
	found, err := r.exact.GetMany(r.ctx, keys...)
	if err != nil {
		t.Fatalf("get many: got %v", err)
	}
	for _, key := range keys {
		want, exists := r.model.read(key)
		config, isFound := found[key]
		if isFound != exists {
			t.Fatalf("%v: got a config: %v; want %v", key, isFound, exists)
		}
		if exists && !hasValue(config, want) {
			t.Fatalf("%v: got %s; want %d", key, config.JSON(), want)
		}
	}
}

func (r modelRun) delete(t *rapid.T, store *Store, key Key) {
	want := r.existing(key)
	if n, err := store.Delete(r.ctx, key); err != nil || n != want {
		t.Fatalf("delete %v: got %d, %v; want %d", key, n, err, want)
	}
	r.model.delete(key)
}

func (r modelRun) deleteWorkflow(t *rapid.T) {
	workflow := anyWorkflow.Draw(t, "workflow")
	ids := r.model.currentOf(workflow)
	previous := r.model.previousOf(workflow)
	if n, err := r.exact.DeleteWorkflow(r.ctx, workflow); err != nil || n != len(ids) {
		t.Fatalf("DeleteWorkflow: got %d, %v; want %d", n, err, len(ids))
	}
	for _, id := range ids {
		delete(r.model.current, id)
	}
	for _, ref := range previous {
		delete(r.model.previous, ref)
		r.wantTTL(t, ref.Key())
	}
}

func (r modelRun) scan(t *rapid.T, scope Scope) {
	var got, want []string
	for key, err := range r.exact.Scan(r.ctx, scope) {
		if err != nil {
			t.Fatalf("scan: got %v", err)
		}
		got = append(got, key.ID)
	}
	slices.Sort(got)
	for _, id := range r.model.currentOf(scope.Workflow) {
		if strings.HasPrefix(id, scope.Prefix) {
			want = append(want, id)
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("scan %+v: got %v; want %v", scope, got, want)
	}
}

func (r modelRun) count(t *rapid.T) {
	workflow := anyWorkflow.Draw(t, "workflow")
	ids := r.model.currentOf(workflow)
	if n, err := r.exact.Count(r.ctx, Scope{Workflow: workflow}); err != nil || n != len(ids) {
		t.Fatalf("Count: got %d, %v; want the number of %v", n, err, ids)
	}
}

func (r modelRun) ttl(t *rapid.T) {
	r.wantTTL(t, drawID(t))
	r.wantTTL(t, r.drawRef(t))
}

func (r modelRun) extend(t *rapid.T) {
	keys := []Key{drawID(t), r.drawRef(t)}
	ttl := anyExtension.Draw(t, "ttl")
	want := r.existing(keys...)
	if n, err := r.exact.Extend(r.ctx, ttl, keys...); err != nil || n != want {
		t.Fatalf("Extend: got %d, %v; want %d", n, err, want)
	}
	for _, key := range keys {
		r.model.extend(key, ttl)
		r.wantTTL(t, key)
	}
}

func (r modelRun) extendWorkflow(t *rapid.T) {
	workflow := anyWorkflow.Draw(t, "workflow")
	ttl := anyExtension.Draw(t, "ttl")
	ids := r.model.currentOf(workflow)
	if n, err := r.exact.ExtendWorkflow(r.ctx, workflow, ttl); err != nil || n != len(ids) {
		t.Fatalf("ExtendWorkflow: got %d, %v; want %d", n, err, len(ids))
	}
	for _, id := range ids {
		r.model.extend(ID(id), ttl)
		r.wantTTL(t, ID(id))
	}
	for _, ref := range r.model.previousOf(workflow) {
		r.model.extendPrevious(ref, ttl) // not the same content as a current config, which may belong to another workflow
		r.wantTTL(t, ref.Key())
	}

	// Configs that another workflow has saved since are extended as long as the index lists them, which the model does not know.
	wasExtended := func(at Key, e modelEntry) bool {
		return r.model.saved[[2]string{workflow, at.ID}] && r.exact.client.PTTL(r.ctx, configName(r.exact.space, at)).Val() > e.expires-r.model.now
	}
	for _, id := range r.model.currentOf("") {
		if wasExtended(ID(id), r.model.current[id]) {
			r.model.extend(ID(id), ttl)
		}
	}
	for ref, e := range r.model.previous {
		if wasExtended(ref.Key(), e) {
			r.model.extendPrevious(ref, ttl)
		}
	}
}

func (r modelRun) passTime(t *rapid.T) {
	const step = 37 * time.Minute // no TTL is a multiple of it, so no config expires just at a check
	d := time.Duration(rapid.IntRange(1, 3).Draw(t, "steps")) * step
	if err := r.pass(d); err != nil {
		t.Fatal(err)
	}
	r.model.now += d
}

// existing returns how many of the keys name a config in the model.
func (r modelRun) existing(keys ...Key) int {
	n := 0
	for _, key := range keys {
		if r.model.ttl(key) > 0 {
			n++
		}
	}
	return n
}

func (r modelRun) wantTTL(t *rapid.T, key Key) {
	const longestRun = time.Minute // on a real server, real time passes too
	want := r.model.ttl(key)
	got, err := r.exact.TTL(r.ctx, key)
	if want == 0 {
		wantNotFound(t, key, err)
		return
	}
	if err != nil || got > want || got < want-longestRun {
		t.Fatalf("TTL of %v: got %v, %v; want %v", key, got, err, want)
	}
}

func wantNotFound(t *rapid.T, key Key, err error) {
	if !errors.Is(err, ErrNotFound) {
		t.Fatalf("%v: got %v; want ErrNotFound", key, err)
	}
}

func hasValue(config Config, value int) bool { return string(config.JSON()) == strconv.Itoa(value) }
