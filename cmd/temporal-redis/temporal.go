package main

import (
	"context"
	"fmt"
	"log/slog"

	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
)

// dialTemporal returns a client that connects when it is first used. Its connection is
// closed when ctx ends.
func dialTemporal(ctx context.Context, address, namespace string) (client.Client, error) {
	c, err := client.NewLazyClient(client.Options{
		HostPort: address, Namespace: namespace, Logger: sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler)),
	})
	if err != nil {
		return nil, fmt.Errorf("--temporal: %w", err)
	}
	context.AfterFunc(ctx, c.Close)
	return c, nil
}
