//go:build unix

package main

import (
	"fmt"
	"io/fs"

	"go.temporal.io/server/common/config"
	"go.temporal.io/server/common/log"
	"go.temporal.io/server/common/metrics"
	"go.temporal.io/server/common/persistence/sql"
	"go.temporal.io/server/common/persistence/sql/sqlplugin"
	"go.temporal.io/server/common/persistence/sql/sqlplugin/postgresql"
	"go.temporal.io/server/common/resolver"
	"go.temporal.io/server/schema"
	postgresschema "go.temporal.io/server/schema/postgresql/v12"
)

const historyShards = 16

// createDatabases creates Temporal's two databases in the PostgreSQL at addr, and returns the configuration that uses them.
func createDatabases(addr string) (config.Persistence, error) {
	stores := map[string]config.DataStore{}
	for name, version := range map[string]string{"temporal": postgresschema.Version, "visibility": postgresschema.VisibilityVersion} {
		if err := createDatabase(addr, name, version); err != nil {
			return config.Persistence{}, fmt.Errorf("create the database %s: %w", name, err)
		}
		stores[name] = config.DataStore{SQL: sqlConfig(addr, name)}
	}
	return config.Persistence{NumHistoryShards: historyShards, DefaultStore: "temporal", VisibilityStore: "visibility", DataStores: stores}, nil
}

// createDatabase creates a database with the server's schema of that name. It records the schema's version, which the server
// checks at its start.
func createDatabase(addr, name, version string) error {
	statements, err := fs.ReadFile(schema.Assets(), "postgresql/v12/"+name+"/schema.sql")
	if err != nil {
		return err
	}
	if err := administer(addr, "postgres", func(db sqlplugin.AdminDB) error { return db.CreateDatabase(name) }); err != nil {
		return err
	}
	return administer(addr, name, func(db sqlplugin.AdminDB) error {
		if err := db.Exec(string(statements)); err != nil {
			return err
		}
		if err := db.CreateSchemaVersionTables(); err != nil {
			return err
		}
		return db.UpdateSchemaVersion(name, version, version)
	})
}

// administer calls do with a connection to a database.
func administer(addr, name string, do func(sqlplugin.AdminDB) error) error {
	db, err := sql.NewSQLAdminDB(sqlplugin.DbKindUnknown, sqlConfig(addr, name),
		resolver.NewNoopResolver(), log.NewNoopLogger(), metrics.NoopMetricsHandler)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	return do(db)
}

func sqlConfig(addr, name string) *config.SQL {
	const poolSize = 9 // five services have a pool for each database, and PostgreSQL accepts 100 connections
	return &config.SQL{
		PluginName: postgresql.PluginName, ConnectProtocol: "tcp", ConnectAddr: addr, User: "postgres", DatabaseName: name,
		MaxConns: poolSize, MaxIdleConns: poolSize,
	}
}
