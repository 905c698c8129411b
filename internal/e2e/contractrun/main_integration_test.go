//go:build integration

package contractrun

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/slotmap"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/redisstate"
)

const (
	urlVariable    = "TEMPORAL_REDIS_TEST_CONTRACT_URL"
	prefixVariable = "TEMPORAL_REDIS_TEST_CONTRACT_PREFIX" // only the child process has it
)

// maxDuration ends a run whose tests hang.
const maxDuration = 10 * time.Minute

func TestMain(m *testing.M) {
	url := os.Getenv(urlVariable)
	if url == "" || os.Getenv(prefixVariable) != "" {
		os.Exit(m.Run())
	}
	signal.Ignore(syscall.SIGPIPE) // the keys have to be deleted even if nobody reads the output
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, url, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "make contract:", err)
		os.Exit(1)
	}
}

// run is the command.
func run(ctx context.Context, url string, out io.Writer) error {
	options, err := redisstate.OptionsFromEnv(redisstate.Options{URL: url, Logger: slog.New(slog.DiscardHandler)}, nil)
	if err != nil {
		return err
	}
	// The ACL of a worker allows only the keys and channels of its namespace.
	prefix := cmp.Or(options.Namespace, keys.DefaultNamespace) + ":contract-" + rand.Text()
	options.Namespace = prefix
	conn, err := redisstate.Connect(ctx, options)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.Inspect(ctx); err != nil {
		return err
	}
	if err := checkPermissions(ctx, conn.Client(), prefix); err != nil {
		return err
	}

	fmt.Fprintf(out, "testing Redis at %s, with keys that start with %s\n", conn.Endpoint(), prefix)
	testErr := runTests(ctx, url, prefix, out)
	if err := deleteKeys(context.WithoutCancel(ctx), conn.Client(), prefix); err != nil {
		return errors.Join(testErr, fmt.Errorf("cannot delete the keys that start with %s; delete them yourself: %w", prefix, err))
	}
	fmt.Fprintln(out, "deleted the keys of the tests")
	return testErr
}

// checkPermissions tries the commands that deleteKeys needs, and the commands without which the workflow would only
// wait until its timeout. It writes no key.
func checkPermissions(ctx context.Context, client redis.UniversalClient, prefix string) error {
	name := prefix + ":probe"
	for _, cmd := range []redis.Cmder{
		client.Del(ctx, name),
		client.Scan(ctx, 0, name, 1),
		client.Eval(ctx, "return 1", []string{name}),
		client.Publish(ctx, name, ""),
	} {
		if err := cmd.Err(); err != nil {
			return fmt.Errorf("the command %q failed: %w; the tests need the permissions of the user worker (docs/acl.md), "+
				"and REDIS_NAMESPACE if your ACL has another prefix than %s", cmd.Name(), err, keys.DefaultNamespace)
		}
	}
	return nil
}

// runTests runs TestContract in a child process, beside a Temporal development server.
func runTests(ctx context.Context, url, prefix string, out io.Writer) error {
	root, err := devserver.Root()
	if err != nil {
		return err
	}
	if err := devserver.Provide(ctx, root, out); err != nil {
		return err
	}
	temporal, stop, err := devserver.Shared(ctx)
	if err != nil {
		return err
	}
	defer stop()

	ctx, cancel := context.WithTimeoutCause(ctx, maxDuration, fmt.Errorf("they took over %v", maxDuration))
	defer cancel()
	// One test runs at a time, because a managed Redis may allow only a few connections.
	child := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestContract$", "-test.v", "-test.failfast", "-test.parallel=1")
	child.Env = append(os.Environ(), urlVariable+"="+url, prefixVariable+"="+prefix, devserver.AddrEnv+"="+temporal)
	child.Stdout, child.Stderr = out, out
	if err := child.Run(); err != nil {
		return fmt.Errorf("the tests did not pass: %w", cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// deleteKeys deletes the keys below a prefix on each master.
func deleteKeys(ctx context.Context, client redis.UniversalClient, prefix string) error {
	deleteOn := func(master redis.Cmdable) error {
		const keysPerScan = 1000
		found := master.Scan(ctx, 0, prefix+":*", keysPerScan).Iterator()
		for key := range found.Vals(ctx) {
			if err := client.Del(ctx, key).Err(); err != nil {
				return err
			}
		}
		return found.Err()
	}
	if cluster, isCluster := client.(*redis.ClusterClient); isCluster {
		return slotmap.ForEachMaster(ctx, cluster, func(_ context.Context, master *redis.Client) error { return deleteOn(master) })
	}
	return deleteOn(client)
}
