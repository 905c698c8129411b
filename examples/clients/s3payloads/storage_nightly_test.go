//go:build integration && nightly

package s3payloads

import (
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/contrib/aws/s3driver"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// bucket implements s3driver.Client in memory.
type bucket struct{ objects sync.Map }

func (b *bucket) PutObject(_ context.Context, _, key string, data []byte) error {
	b.objects.Store(key, data)
	return nil
}

func (b *bucket) ObjectExists(_ context.Context, _, key string) (bool, error) {
	_, exists := b.objects.Load(key)
	return exists, nil
}

func (b *bucket) GetObject(_ context.Context, _, key string) ([]byte, error) {
	object, _ := b.objects.Load(key)
	data, _ := object.([]byte)
	return data, nil
}

func (*bucket) Describe() map[string]string { return nil }

func shout(_ workflow.Context, text string) (string, error) { return strings.ToUpper(text), nil }

// The client has had the first of the two deploys, and the worker the second. The text is too large for history.
func TestStorage_reads_old_payloads_and_stores_new_ones_in_S3(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	address, stop, err := devserver.Shared(ctx)
	must(t, err)
	t.Cleanup(stop)
	server := redistest.Start(t)
	s3, err := s3driver.NewDriver(s3driver.Options{Client: new(bucket), Bucket: s3driver.StaticBucket("payloads")})
	must(t, err)
	dial := func(toS3 bool) client.Client {
		options := temporalredis.Options{ExternalPayloads: temporalredis.ExternalPayloads{MinBytes: 32 << 10}, Registerer: prometheus.NewRegistry()}
		options.Redis.URL = server.URL()
		plugin, err := temporalredis.NewPlugin(options)
		must(t, err)
		t.Cleanup(func() { _ = plugin.Close(context.Background()) })
		c, err := client.Dial(client.Options{HostPort: address, Plugins: []client.Plugin{plugin}, ExternalStorage: Storage(plugin, s3, toS3)})
		must(t, err)
		t.Cleanup(c.Close)
		return c
	}

	queue, text := rand.Text(), strings.Repeat("x", 3<<20)
	run, err := dial(false).ExecuteWorkflow(ctx, client.StartWorkflowOptions{TaskQueue: queue}, shout, text)
	must(t, err)
	w := worker.New(dial(true), queue, worker.Options{})
	w.RegisterWorkflow(shout)
	must(t, w.Start())
	defer w.Stop()

	var got string
	must(t, run.Get(ctx, &got))
	if inRedis := server.Client(t).Keys(ctx, "*:payloads:*").Val(); got != strings.ToUpper(text) || len(inRedis) != 1 {
		t.Errorf("got %d bytes, and %d payloads in Redis; want the result, and only the argument there", len(got), len(inRedis))
	}
}

var must = testinfra.Must
