package notifier

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// Outage reports since when and why this process cannot read events from Redis. The zero value means that it can.
type Outage struct {
	// Away is true from the first failure until Redis responds again.
	Away bool
	// Since is when this process noticed the outage, or zero if that is unknown.
	Since time.Time
	// Because is the cause in a few words, such as "it refuses connections". It contains no address, key or secret.
	Because string
}

// Explain returns the words that follow "Redis unavailable since 23:00:09", given the number of tasks known to wait:
// "because it refuses connections; 12 tasks are waiting and will resume automatically".
//
// Programs do not need it: it is for the web UI and the CLI.
func (o Outage) Explain(waiting int) string {
	switch waiting {
	case 0:
		return "because " + o.Because + "; tasks that need it wait and will resume automatically"
	case 1:
		return "because " + o.Because + "; 1 task is waiting and will resume automatically"
	}
	return fmt.Sprintf("because %s; %d tasks are waiting and will resume automatically", o.Because, waiting)
}

const becauseLost = "the connection to it broke"

// causes are the reasons of outages in words.
var causes = map[rediserr.Reason]string{
	rediserr.ReasonConnection:  becauseLost,
	rediserr.ReasonTimeout:     "it does not respond",
	rediserr.ReasonPool:        "it does not respond",
	rediserr.ReasonClients:     "it has too many clients",
	rediserr.ReasonLoading:     "it is loading its data",
	rediserr.ReasonBusy:        "a script keeps it busy",
	rediserr.ReasonOOM:         "its memory is full",
	rediserr.ReasonClusterDown: "a part of the Cluster has no master",
	rediserr.ReasonMasterDown:  "it is a replica without a master",
	rediserr.ReasonFailover:    "another server is becoming the master",
	rediserr.ReasonDenied:      "it rejects the password or a command (temporal-redis doctor shows which)",
	rediserr.ReasonTLS:         "the TLS handshake fails (temporal-redis doctor shows why)",
}

func outageOf(failure error, since time.Time) Outage {
	if failure == nil {
		return Outage{}
	}
	because, known := causes[rediserr.ReasonOf(failure)]
	_, noAddress := errors.AsType[*net.DNSError](failure)
	switch {
	case errors.Is(failure, syscall.ECONNREFUSED):
		because = "it refuses connections"
	case noAddress:
		because = "its name is not found"
	case !known:
		because = "it rejects requests (temporal-redis doctor shows why)"
	}
	return Outage{Away: true, Since: since, Because: because}
}
