//go:build unix

// Command embedded runs Temporal's server with PostgreSQL, 16 history shards and Temporal's authorizer. The development
// server has SQLite, one shard and no authorization. This command takes the flags that package devserver passes to that
// server, so tests and benchmarks can use either:
//
//	embedded --version
//	embedded server start-dev --port 7233 [--namespace NAME] [--dynamic-config-value NAME=JSON]...
//
// It starts its own PostgreSQL, and deletes the data when it stops. It authenticates nobody, so it listens only on loopback.
//
// If EMBEDDED_ONLY_SUCCESSORS is set, it responds to UpdateActivityOptions, PauseActivity and UnpauseActivity with Unimplemented.
//
// It also proves that a program can have both the plugin and Temporal's server. A server compiles only with the
// go.temporal.io/api of its own release, so `make embedded` fails if the plugin requires too new an SDK.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"go.temporal.io/server/common/dynamicconfig"
	"go.temporal.io/server/common/headers"

	_ "github.com/compozy/temporal-redis" // has to compile and link with the server
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/pgtest"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "embedded:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if slices.Equal(args, []string{"--version"}) {
		fmt.Printf("tools/embedded (Server %s, PostgreSQL, %d shards, role write)\n", headers.ServerVersion, historyShards)
		return nil
	}
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	postgres, err := pgtest.Run(ctx)
	if err != nil {
		return err
	}
	defer postgres.Close()
	persistence, err := createDatabases(postgres.Addr())
	if err != nil {
		return err
	}
	// The server ends with the process. A graceful stop would take seconds, for data that is then deleted.
	if err := startServer(o, persistence); err != nil {
		return fmt.Errorf("start the server: %w", err)
	}
	if err := registerNamespace(ctx, o); err != nil {
		return fmt.Errorf("register the namespace %s: %w", o.namespace, err)
	}
	fmt.Println("Server:", loopback.Address(o.port))
	<-ctx.Done()
	return nil
}

type options struct {
	port      int
	namespace string
	logLevel  string
	settings  dynamicconfig.StaticClient
}

func parseOptions(args []string) (options, error) {
	if len(args) < 2 || args[0] != "server" || args[1] != "start-dev" {
		return options{}, errors.New("the only commands are `--version` and `server start-dev`; use Temporal's CLI for others")
	}
	o := options{settings: dynamicconfig.StaticClient{dynamicconfig.EnableServerVersionCheck.Key(): false}}
	flags := flag.NewFlagSet("embedded server start-dev", flag.ExitOnError)
	flags.IntVar(&o.port, "port", 7233, "the port of the frontend")
	flags.StringVar(&o.namespace, "namespace", "default", "the namespace to create")
	flags.StringVar(&o.logLevel, "log-level", "error", "debug, info, warn, error or fatal")
	flags.Func("dynamic-config-value", "a setting of the server, as NAME=JSON", o.addSetting)
	flags.String("ip", "", "ignored, because the server listens only on 127.0.0.1")
	flags.Bool("headless", true, "ignored, because the server has no web UI")
	err := flags.Parse(args[2:])
	return o, err
}

func (o *options) addSetting(setting string) error {
	name, text, _ := strings.Cut(setting, "=")
	var value any
	if number, err := strconv.Atoi(text); err == nil {
		value = number // as JSON it would become a float64, which a setting of type int rejects
	} else if err := json.Unmarshal([]byte(text), &value); err != nil {
		return fmt.Errorf("want NAME=JSON: %w", err)
	}
	o.settings[dynamicconfig.MakeKey(name)] = value
	return nil
}
