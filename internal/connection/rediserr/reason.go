package rediserr

// Reason says in one word why Redis did not serve an operation. Reasons are values of a
// metric's label, so there are few, and none contains text of an error.
type Reason string

// Reasons.
const (
	ReasonNone        Reason = ""            // no error
	ReasonConnection  Reason = "connection"  // no connection, or it broke
	ReasonTimeout     Reason = "timeout"     // connected, but no reply in time
	ReasonPool        Reason = "pool"        // the pool of this process has no free connection
	ReasonClients     Reason = "clients"     // Redis accepts no more connections
	ReasonLoading     Reason = "loading"     // Redis is loading its data after a start
	ReasonBusy        Reason = "busy"        // a script runs for too long
	ReasonReadOnly    Reason = "readonly"    // the server is a replica
	ReasonNoReplicas  Reason = "noreplicas"  // min-replicas-to-write is not met
	ReasonOOM         Reason = "oom"         // maxmemory is reached
	ReasonMisconf     Reason = "misconf"     // Redis cannot write to its disk
	ReasonClusterDown Reason = "clusterdown" // a slot has no master, or this node is isolated
	ReasonMasterDown  Reason = "masterdown"  // the server is a replica that has lost its master
	ReasonFailover    Reason = "failover"    // another server becomes the master, or slots move
	ReasonDenied      Reason = "denied"      // the login failed, an ACL rule denies access, or a command is missing
	ReasonTLS         Reason = "tls"         // the TLS handshake failed
	ReasonConflict    Reason = "conflict"    // a watched key changed; this is not a Redis failure
	ReasonRefused     Reason = "refused"     // any other error reply
	ReasonOther       Reason = "other"       // any other error
)

// Reasons returns all reasons but ReasonNone, for creating a metric for each.
func Reasons() []Reason {
	return []Reason{
		ReasonConnection, ReasonTimeout, ReasonPool, ReasonClients, ReasonLoading, ReasonBusy, ReasonReadOnly, ReasonNoReplicas, ReasonOOM,
		ReasonMisconf, ReasonClusterDown, ReasonMasterDown, ReasonFailover, ReasonDenied, ReasonTLS, ReasonConflict, ReasonRefused, ReasonOther,
	}
}

// AboutConnection reports whether the reason is about the connection of this process. Other
// callers may then still succeed on their connections. Other reasons come from Redis itself
// and apply to all.
func (r Reason) AboutConnection() bool {
	switch r {
	case ReasonConnection, ReasonTimeout, ReasonPool, ReasonClients, ReasonOther:
		return true
	}
	return false
}
