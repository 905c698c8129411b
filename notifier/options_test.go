package notifier

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func TestPublisherOptions_validate_names_every_wrong_field(t *testing.T) {
	t.Parallel()
	if err := (PublisherOptions{}).Validate(); err != nil {
		t.Fatalf("the zero value: got %v; want no error", err)
	}
	err := PublisherOptions{
		Namespace: "a b", ChannelPrefix: strings.Repeat("x", 300), LogLength: 1, SnapshotTasks: -1, Retention: time.Millisecond, Buffer: 1,
		MaxDataBytes: 2 << 20, Timeout: -1, DrainTimeout: -1,
	}.Validate()
	wantFields(t, err, "PublisherOptions", "namespace", "channel prefix", "LogLength", "SnapshotTasks", "Retention",
		"Buffer", "MaxDataBytes", "Timeout", "DrainTimeout")
}

func TestSubscriberOptions_validate_names_every_wrong_field(t *testing.T) {
	t.Parallel()
	if err := (SubscriberOptions{}).Validate(); err != nil {
		t.Fatalf("the zero value: got %v; want no error", err)
	}
	err := SubscriberOptions{
		ChannelPrefix: "a*", Buffer: -1, CheckEvery: time.Microsecond, ProbeEvery: time.Millisecond, ConnectTimeout: -1, Timeout: -1,
	}.Validate()
	wantFields(t, err, "SubscriberOptions", "channel prefix", "Buffer", "CheckEvery", "ProbeEvery",
		"ConnectTimeout", "Timeout")
}

func TestNew_refuses_bad_options_without_network(t *testing.T) {
	t.Parallel()
	if _, err := NewPublisher(nil, PublisherOptions{}); !errors.Is(err, ErrInvalidOptions) {
		t.Errorf("publisher without client: got %v; want ErrInvalidOptions", err)
	}
	if _, err := NewSubscriber(nil, SubscriberOptions{}); !errors.Is(err, ErrInvalidOptions) {
		t.Errorf("subscriber without client: got %v; want ErrInvalidOptions", err)
	}
	ring := redis.NewRing(&redis.RingOptions{})
	t.Cleanup(func() { _ = ring.Close() })
	if _, err := NewSubscriber(ring, SubscriberOptions{}); !errors.Is(err, ErrInvalidOptions) {
		t.Errorf("subscriber with a Ring: got %v; want ErrInvalidOptions", err)
	}
	if _, err := NewPublisher(nil, PublisherOptions{LogLength: 1}); err == nil || !strings.Contains(err.Error(), "LogLength") {
		t.Errorf("publisher: got %v; want LogLength named", err)
	}
	if _, err := NewSubscriber(nil, SubscriberOptions{Buffer: -1}); err == nil || !strings.Contains(err.Error(), "Buffer") {
		t.Errorf("subscriber: got %v; want Buffer named", err)
	}
}

// wantFields checks that an error names all fields.
func wantFields(t *testing.T, err error, fields ...string) {
	t.Helper()
	if !errors.Is(err, ErrInvalidOptions) {
		t.Fatalf("got %v; want ErrInvalidOptions", err)
	}
	for _, field := range fields {
		if !strings.Contains(err.Error(), field) {
			t.Errorf("got %v; want %s named", err, field)
		}
	}
}
