//go:build unix

package compozy

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/compozy/temporal-redis/internal/testinfra/pgtest"
)

// StartPostgres starts a server with the tables that Tables returns. Close it after use.
func StartPostgres(ctx context.Context, tables string) (*pgtest.Server, error) {
	database, err := pgtest.Run(ctx, "fsync=on")
	if err != nil {
		return nil, err
	}
	psql := exec.CommandContext(ctx, "psql", "--no-psqlrc", "--quiet", "--set", "ON_ERROR_STOP=1", database.URL())
	psql.Stdin = strings.NewReader(tables)
	output, err := psql.CombinedOutput()
	if err != nil {
		database.Close()
		return nil, fmt.Errorf("create Compozy's tables: %w: %s", err, output)
	}
	return database, nil
}
