package notifier

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
)

// eventLog reads and writes the logs and snapshots of all workflow ids in Redis.
type eventLog struct {
	client redis.UniversalClient
	space  keys.Space

	// Only publishers set and use these.
	sharded   bool          // publish with SPUBLISH
	length    int           // PublisherOptions.LogLength
	tasks     int           // PublisherOptions.SnapshotTasks
	retention time.Duration // PublisherOptions.Retention
	permitted atomic.Bool   // the last append succeeded, so the next one need not check the permissions
}

// master returns the address of the master that has the log of a workflow id, as far as the client of a
// Cluster knows it, and "" otherwise. It does not block.
func (l *eventLog) master(workflowID string) string {
	cluster, isCluster := l.client.(*redis.ClusterClient)
	if !isCluster {
		return ""
	}
	// A client that does not know the slots yet would ask for them. An ended context prevents that.
	ended, end := context.WithCancel(context.Background())
	end()
	node, err := cluster.MasterForKey(ended, l.space.Events(workflowID).Log)
	if err != nil {
		return ""
	}
	return node.Options().Addr
}

// ping tests the server that holds a log.
func (l *eventLog) ping(ctx context.Context, workflowID string) error {
	err := l.client.Get(ctx, l.space.Events(workflowID).Seq).Err()
	if errors.Is(err, redis.Nil) {
		return nil
	}
	return l.reload(ctx, err)
}

// reload makes a Cluster's client reload the slots after an error without an answer, and returns the error.
// go-redis does that by itself only when a node redirects it, which a dead node never does, and once a minute.
func (l *eventLog) reload(ctx context.Context, err error) error {
	cluster, isCluster := l.client.(*redis.ClusterClient)
	_, answered := errors.AsType[redis.Error](err)
	if isCluster && err != nil && !answered && !errors.Is(err, context.Canceled) {
		cluster.ReloadState(ctx) // does not block; go-redis reloads at most five times a second
	}
	return err
}
