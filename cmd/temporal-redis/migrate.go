package main

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
)

// migrator is the program that copies a Badger store. It is a separate module, so that this program and its users
// do not depend on Badger.
const migrator = "badger2redis"

var errNoMigrator = errors.New(migrator + " is not in your PATH; in a clone of https://github.com/compozy/temporal-redis, " +
	"make migrate SRC=DIRECTORY ARGS=--dry-run builds it and leaves it in .build (docs/compozy.md#migration-from-badger)")

// migrate calls the migrator with the same arguments.
func migrate(s cli.Streams) *cobra.Command {
	return &cobra.Command{
		Use:                "migrate DIRECTORY",
		Short:              "Copy the configs of Compozy's Badger store into Redis",
		Long:               "Copy the configs of Compozy's Badger store into Redis. All arguments go to " + migrator + ", which must be in your PATH.",
		DisableFlagParsing: true,
		Args: func(*cobra.Command, []string) error {
			if _, err := exec.LookPath(migrator); err != nil {
				return errNoMigrator
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			cmd := exec.CommandContext(c.Context(), migrator, args...)
			cmd.Stdin = os.Stdin
			cmd.Stdout = s.Out
			cmd.Stderr = s.Err
			cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // after this signal, badger2redis prints how to resume
			return cmd.Run()
		},
	}
}
