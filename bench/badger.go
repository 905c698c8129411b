//go:build unix

package main

import (
	"context"
	"encoding/json"

	"github.com/dgraph-io/badger/v4"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/taskconfig"
)

// badgerStore stores configs as Compozy did: as JSON, with synced writes.
type badgerStore struct{ db *badger.DB }

func openBadger(env *harness.Env, dir string) (badgerStore, error) {
	db, err := badger.Open(badger.DefaultOptions(dir).WithSyncWrites(true).WithLogger(nil))
	if err == nil {
		env.Cleanup(db.Close)
	}
	return badgerStore{db}, err
}

func (s badgerStore) save(config *taskconfig.Config) error {
	text, err := json.Marshal(config)
	if err != nil {
		return err
	}
	return s.db.Update(func(tx *badger.Txn) error { return tx.Set([]byte(config.ID), text) })
}

// Decode reads and decodes a config. It also serves as an activity.
func (s badgerStore) Decode(_ context.Context, id string) error {
	return s.db.View(func(tx *badger.Txn) error {
		item, err := tx.Get([]byte(id))
		if err != nil {
			return err
		}
		return item.Value(func(text []byte) error { return json.Unmarshal(text, new(taskconfig.Config)) })
	})
}
