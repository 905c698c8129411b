// Package s3payloads moves a program's large payloads from Redis to the SDK's S3 driver.
package s3payloads

import (
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"

	temporalredis "github.com/compozy/temporal-redis"
)

// Storage reads payloads from Redis and from S3. With toS3, it stores new ones there.
func Storage(plugin *temporalredis.Plugin, s3 converter.StorageDriver, toS3 bool) converter.ExternalStorage {
	storage := plugin.ExternalStorage()
	storage.Drivers = append(storage.Drivers, s3)
	if toS3 {
		storage.DriverSelector = always{s3}
	}
	return storage
}

type always struct{ driver converter.StorageDriver }

func (a always) SelectDriver(converter.StorageDriverSelectContext, *commonpb.Payload) (converter.StorageDriver, error) {
	return a.driver, nil
}
