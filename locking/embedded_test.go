package locking

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
)

// embeddedQuorum is a quorum on embedded servers. tasks.Wait waits for its work in the background.
type embeddedQuorum struct {
	*quorum
	t       *testing.T
	space   keys.Space
	keys    lockKeys
	servers []*miniredis.Miniredis
	links   []*link // by master
}

func newEmbeddedQuorum(t *testing.T, masters int) *embeddedQuorum {
	t.Helper()
	space, err := keys.NewSpace("test", "")
	must(t, err)
	e := &embeddedQuorum{t: t, space: space, keys: keysOf(space, "r", noPermit), quorum: &quorum{background: newBackground()}}
	for range masters {
		server := miniredis.RunT(t)
		client := dial(t, server.Addr())
		e.servers = append(e.servers, server)
		e.links = append(e.links, addLink(client))
		e.masters = append(e.masters, e.newMaster(client, Options{}))
	}
	t.Cleanup(e.tasks.Wait)
	return e
}

// newMaster returns a master that repeats no release by itself, so that tests decide on each request.
func (e *embeddedQuorum) newMaster(client redis.UniversalClient, opts Options) *master {
	closed := newBackground()
	closed.cancel()
	m := newMaster(client, newQuarantine(opts.withDefaults(), 1), noLog, closed)
	m.maxSilence = time.Minute // a master that is slow on a busy machine would lose its vote
	return m
}

func (e *embeddedQuorum) setFault(fault linkFault, masters ...int) {
	for _, i := range masters {
		e.links[i].set(fault)
	}
}

func (e *embeddedQuorum) setFaultOfAll(fault linkFault) {
	for _, l := range e.links {
		l.set(fault)
	}
}

// ctx returns a context that ends after a minute, which is more than any test needs.
func (e *embeddedQuorum) ctx() context.Context {
	ctx, cancel := context.WithTimeout(e.t.Context(), time.Minute)
	e.t.Cleanup(cancel)
	return ctx
}

// obtain requests the lock, and returns when all masters have answered. After an error it undoes the request.
func (e *embeddedQuorum) obtain() (*quorumLock, error) {
	l := e.lock(claim{keys: e.keys}).(*quorumLock)
	_, err := l.obtain(e.ctx(), DefaultTTL)
	if err != nil {
		l.undo()
	}
	e.tasks.Wait()
	return l, err
}

func (e *embeddedQuorum) acquire() *quorumLock {
	e.t.Helper()
	l, err := e.obtain()
	must(e.t, err)
	return l
}

// release releases the lock, and returns when all masters have answered.
func (e *embeddedQuorum) release(l *quorumLock) {
	e.t.Helper()
	must(e.t, l.release(e.ctx()))
	e.tasks.Wait()
}

// wantOnMasters fails the test unless so many masters have a lock.
func (e *embeddedQuorum) wantOnMasters(l *quorumLock, want int) {
	e.t.Helper()
	got := 0
	for _, server := range e.servers {
		value, _ := server.Get(e.keys.lock) // empty if it has none
		if strings.HasPrefix(value, l.token) {
			got++
		}
	}
	if got != want {
		e.t.Errorf("%d masters have the lock; want %d", got, want)
	}
}

// openEmbedded returns a Manager on one embedded server, whose client has these hooks.
func openEmbedded(t *testing.T, hooks ...redis.Hook) (*Manager, *miniredis.Miniredis) {
	t.Helper()
	server := miniredis.RunT(t)
	client := dial(t, server.Addr())
	for _, hook := range hooks {
		client.AddHook(hook)
	}
	m, err := New(client, quiet(Options{}))
	must(t, err)
	closeLater(t, m)
	return m, server
}
