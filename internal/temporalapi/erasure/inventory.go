package erasure

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"uuid"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/childid"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/slotmap"
	"github.com/compozy/temporal-redis/internal/keys"
)

// inventory has the keys that may be the tenant's.
type inventory struct {
	keys        map[string]namedKey   // in the main Redis, by key
	locks       []map[string]namedKey // in each of Options.LockMasters
	hashed      map[string]bool       // the keys of sessions whose ids were too long; see redisstate.ExecutionID
	hasPayloads bool

	lists   map[string]bool // the indexes and records of all workflows without the prefix
	tenants map[string]bool // the prefixes of other workflows, with as many slashes as the tenant's
}

// namedKey is a parsed key. For the session of a run, Name is the workflow id.
type namedKey struct {
	keys.Named
	runID string
}

// isOfWorkflow reports whether Name is a workflow id.
func (k namedKey) isOfWorkflow() bool {
	return k.Family == "events" || k.Family == "uses" || k.runID != "" || k.isWorkflowIndex()
}

func (k namedKey) isWorkflowIndex() bool { return k.Family == "index" && k.Part != "versions" }

func (e *erasure) takeInventory(ctx context.Context) (*inventory, error) {
	found := &inventory{keys: make(map[string]namedKey), hashed: make(map[string]bool), lists: make(map[string]bool), tenants: make(map[string]bool)}
	payloads, hashed := e.Space.Namespace()+":payloads:", e.Space.Session("sha256/")
	namesake, hasNamesake := strings.TrimSuffix(e.Prefix, "/"), false
	err := e.scan(ctx, e.Redis, "*", func(key string) {
		found.hasPayloads = found.hasPayloads || strings.HasPrefix(key, payloads)
		if strings.HasPrefix(key, hashed) {
			found.hashed[key] = true
		}
		k, ok := e.parse(key)
		if e.isCandidate(k) {
			found.keys[key] = k
		}
		if ok && k.isOfWorkflow() && !e.hasPrefix(k.Name) {
			hasNamesake = hasNamesake || k.Name == namesake
			found.tenants[e.prefixOf(k.Name)] = true
			if k.Family == "uses" || k.isWorkflowIndex() {
				found.lists[key] = true
			}
		}
	})
	if err != nil {
		return nil, err
	}
	if hasNamesake { // the sessions of a workflow "acme" are named "acme/<run id>", but its id lacks the prefix "acme/"
		maps.DeleteFunc(found.keys, func(_ string, k namedKey) bool {
			if k.Family != "session" || !e.hasPrefix(k.Name) {
				return false
			}
			_, err := uuid.Parse(k.Name[len(e.Prefix):])
			return err == nil
		})
	}

	for i, master := range e.LockMasters {
		locks := make(map[string]namedKey)
		found.locks = append(found.locks, locks)
		err := e.scan(ctx, master, "*:{*", func(key string) {
			if k, _ := e.parse(key); e.isCandidate(k) {
				locks[key] = k
			}
		})
		if rediserr.ReasonOf(err) == rediserr.ReasonDenied && !rediserr.IsShutOut(err) { // as for the manual's user "locks"
			e.expires(fmt.Sprintf("the tenant's locks and limits on lock master %d, whose user may not call SCAN: within a day of their release", i+1))
		} else if err != nil {
			return nil, fmt.Errorf("lock master %d: %w", i+1, err)
		}
	}
	return found, nil
}

// parse returns the zero value for a key without a name.
func (e *erasure) parse(key string) (k namedKey, ok bool) {
	if k.Named, ok = e.Space.Parse(key); !ok {
		return namedKey{}, false
	}
	if workflow, run, _ := strings.Cut(k.Name, "/"); k.Family == "session" && !e.hasPrefix(k.Name) {
		k.Name, _ = url.PathUnescape(workflow) // reverses redisstate.ExecutionID
		k.runID = run
	}
	return k, true
}

// isCandidate reports whether a key's name has the prefix, or starts with the id of an unnamed child of any tenant.
func (e *erasure) isCandidate(k namedKey) bool {
	return e.hasPrefix(k.Name) || childid.Leading(k.Name) != ""
}

// prefixOf returns the start of a name with as many slashes as the tenant's prefix has, or "".
func (e *erasure) prefixOf(name string) string {
	slashes := strings.Count(e.Prefix, "/")
	parts := strings.SplitAfterN(name, "/", slashes+1)
	if len(parts) <= slashes {
		return ""
	}
	return strings.Join(parts[:slashes], "")
}

// scan visits the keys of the namespace that match a pattern, on all masters. Calls of visit do not overlap, and may repeat
// a key.
func (e *erasure) scan(ctx context.Context, client redis.UniversalClient, pattern string, visit func(key string)) error {
	scanMaster := func(ctx context.Context, master redis.Cmdable) error {
		for cursor := uint64(0); ; {
			names, next, err := master.Scan(ctx, cursor, e.Space.Namespace()+":"+pattern, maxBatch).Result()
			if err != nil {
				return err
			}
			e.mu.Lock()
			for _, name := range names {
				visit(name)
			}
			e.mu.Unlock()
			e.advance(len(names), 0)
			cursor = next
			if cursor == 0 {
				return nil
			}
		}
	}
	if cluster, isCluster := client.(*redis.ClusterClient); isCluster {
		return wrap(ctx, "scan", slotmap.ForEachMaster(ctx, cluster, func(ctx context.Context, master *redis.Client) error { return scanMaster(ctx, master) }))
	}
	return wrap(ctx, "scan", scanMaster(ctx, client))
}
