package redisstate

import (
	"context"
	"sync"

	"github.com/compozy/temporal-redis/internal/bridge/configctx"
)

type (
	storeKey   struct{}
	configKey  struct{}
	sessionKey struct{}
)

// NewContext returns a copy of ctx that carries a store.
//
// Programs do not need it: the plugin prepares the context of each activity.
func NewContext(ctx context.Context, store ConfigStore) context.Context {
	return context.WithValue(ctx, storeKey{}, store)
}

// StoreFromContext returns the store that [NewContext] put into ctx.
//
// In an activity, the usual way to get the store is activities.Store.
func StoreFromContext(ctx context.Context) (ConfigStore, bool) {
	store, ok := ctx.Value(storeKey{}).(ConfigStore)
	return store, ok
}

// WithConfig returns a copy of ctx that carries the config of the running activity.
//
// Programs do not need it: the plugin prepares the context of each activity.
func WithConfig(ctx context.Context, config Config) context.Context {
	ctx = context.WithValue(ctx, configctx.Decoded{}, new(sync.Map))
	return context.WithValue(ctx, configKey{}, config)
}

// FromContext returns the config that [WithConfig] put into ctx.
//
// In an activity, the usual way to read the config is activities.Config.
func FromContext(ctx context.Context) (Config, bool) {
	config, ok := ctx.Value(configKey{}).(Config)
	return config, ok
}

// NewSessionContext returns a copy of ctx that carries the session of the running workflow.
//
// Programs do not need it: the plugin prepares the context of each activity.
func NewSessionContext(ctx context.Context, session *Session) context.Context {
	return context.WithValue(ctx, sessionKey{}, session)
}

// SessionFromContext returns the session that [NewSessionContext] put into ctx.
//
// In an activity, the usual way to get the session is activities.Session.
func SessionFromContext(ctx context.Context) (*Session, bool) {
	session, ok := ctx.Value(sessionKey{}).(*Session)
	return session, ok
}
