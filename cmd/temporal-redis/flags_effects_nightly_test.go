//go:build integration && nightly

package main

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
)

func TestDoctor_runs_workflows_only_with_speed(t *testing.T) {
	t.Parallel()
	address, stop, err := devserver.Shared(t.Context())
	testinfra.Must(t, err)
	t.Cleanup(stop)
	for flag, want := range map[string]bool{"--speed": true, "--speed=false": false} {
		_, found := runDoctor(t, newEventPublisher(t).env(), "--temporal", address, flag)
		if _, got := found["temporal speed"]; got != want {
			t.Errorf("%s: got %+v; want a finding about speed: %t", flag, found, want)
		}
	}
}
