//go:build integration && chaos

package chaos

import (
	"fmt"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// incident is a fault of workers, of Temporal, or of the connections between them. It starts during the first fault of Redis.
type incident struct {
	kind          string
	after, length time.Duration
}

func (i incident) String() string { return fmt.Sprintf("%s@%v+%v", i.kind, i.after, i.length) }

func (r *round) hasIncident(kinds ...string) bool {
	return slices.ContainsFunc(r.incidents, func(i incident) bool { return slices.Contains(kinds, i.kind) })
}

func (r *round) hasVictim() bool           { return r.hasIncident("worker-kill", "worker-freeze") }
func (r *round) disconnectsTemporal() bool { return r.hasIncident("temporal-down", "temporal-hang") }
func (r *round) restartsTemporal() bool    { return r.hasIncident("temporal-kill", "temporal-stop") }
func (r *round) losesTemporal() bool       { return r.disconnectsTemporal() || r.restartsTemporal() }

// injectIncident waits for the incident's time, causes it, and returns when it is over. A killed worker is not restarted.
func (r *round) injectIncident(i incident) {
	sleep(i.after)
	logger.Info("FAULT STARTS", "fault", i.kind)
	switch i.kind {
	case "worker-kill":
		r.victim.kill()
	case "worker-freeze":
		r.victim.freeze(i.length)
	case "temporal-down":
		r.temporalProxy.ResetCommands()
		r.temporalProxy.Reset()
		sleep(i.length)
		r.temporalProxy.Heal()
	case "temporal-hang":
		r.temporalProxy.BlackHole(faultproxy.Both)
		sleep(i.length)
		r.temporalProxy.Heal()
		r.temporalProxy.Reset() // the open connections have lost bytes
	case "temporal-kill":
		r.temporal.restart(r.temporal.kill, i.length)
	case "temporal-stop":
		r.temporal.restart(r.temporal.stop, i.length)
	default:
		panic("unknown incident " + i.kind)
	}
	logger.Info("FAULT ENDS", "fault", i.kind)
}
