package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.temporal.io/sdk/converter"

	"github.com/compozy/temporal-redis/internal/temporalapi/payloads"
	"github.com/compozy/temporal-redis/redisstate"
)

// ExternalPayloads moves large payloads (arguments and results of workflows and activities,
// signals and others) from Temporal's history to Redis. Workflow code does not change.
type ExternalPayloads struct {
	// MinBytes is the size from which a payload is stored in Redis. Defaults to 0: none is.
	MinBytes int
	// TTL is the payloads' time to live, extended by reading. A history cannot be read without
	// its payloads, so make it longer than the longest workflow, the retention of its Temporal
	// namespace and the longest pause of a schedule. Defaults to 90 days.
	TTL time.Duration
}

const (
	// DefaultPayloadTTL is the default of ExternalPayloads.TTL.
	DefaultPayloadTTL = 90 * 24 * time.Hour
	minPayloadBytes   = 1 << 10
)

func (e ExternalPayloads) validate() error {
	switch {
	case e.MinBytes != 0 && e.MinBytes < minPayloadBytes:
		return fmt.Errorf("worker: ExternalPayloads.MinBytes is %d; use 0 for none, or at least %d: history keeps 300 bytes in place of each",
			e.MinBytes, minPayloadBytes)
	case e.TTL < time.Millisecond:
		return fmt.Errorf("worker: ExternalPayloads.TTL is %v; use 0 for the default (%v), or more than your workflows take", e.TTL, DefaultPayloadTTL)
	}
	return nil
}

// errExternalStorage is returned if the client already has another external storage.
var errExternalStorage = errors.New("Options.ExternalPayloads is set and the client has an ExternalStorage of its own; remove one")

// ExternalStorage is the storage that the plugin sets on clients and replayers for
// ExternalPayloads. Tools that read histories without the plugin need it.
func (p *Plugin) ExternalStorage() converter.ExternalStorage {
	return converter.ExternalStorage{
		Drivers:              []converter.StorageDriver{p.payloads},
		DriverSelector:       p.payloads,
		PayloadSizeThreshold: max(p.options.ExternalPayloads.MinBytes, minPayloadBytes),
	}
}

// storeExternally sets the plugin's storage on a client or replayer if ExternalPayloads is set.
func (p *Plugin) storeExternally(storage *converter.ExternalStorage) error {
	switch {
	case p.options.ExternalPayloads.MinBytes == 0:
		return nil
	case len(storage.Drivers) == 0:
		*storage = p.ExternalStorage()
		return nil
	case storage.Drivers[0].Name() == Name:
		return nil // the plugin is on this client twice
	}
	return fmt.Errorf("worker: %w", errExternalStorage)
}

// newPayloadDriver returns the storage driver. Its name must never change, because histories contain it.
func (p *Plugin) newPayloadDriver() *payloads.Driver {
	return payloads.New(payloads.Options{
		Name:   Name,
		TTL:    p.options.ExternalPayloads.TTL,
		Logger: p.options.Logger,
		Connect: func(ctx context.Context) (*redisstate.Conn, redisstate.Options, error) {
			rt, err := p.open(ctx)
			if err != nil {
				return nil, redisstate.Options{}, err
			}
			return rt.conns.configs.Conn, rt.options, nil
		},
	})
}
