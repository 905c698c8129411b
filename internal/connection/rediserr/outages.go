package rediserr

// outages lists the error replies that count as an outage: activities wait for its end, without using up an
// attempt. The texts are from server.c (shared.*err) and cluster.c of Redis 7.0.
//
// To make another reply count as an outage:
//
//  1. Add a row here: how the reply starts, without "ERR ", and the reason for logs and metrics. End a code with a
//     space, so that "BUSY " does not match BUSYGROUP.
//  2. Add the whole reply to the table in classify_test.go.
//  3. Only if no Reason fits: add one to reason.go, and to the table "Reasons" of docs/monitoring.md.
//
// Errors of the network and of go-redis are not replies; meaningOfClientError in classify.go classifies them.
var outages = []knownReply{
	{"LOADING ", ReasonLoading},
	{"BUSY ", ReasonBusy},
	{"Script killed by user", ReasonBusy}, // an operator has run SCRIPT KILL, as the BUSY reply advises
	{"READONLY ", ReasonReadOnly},
	{"NOREPLICAS ", ReasonNoReplicas},
	{"OOM ", ReasonOOM}, // memory becomes free again when keys expire
	{"MISCONF ", ReasonMisconf},
	{"CLUSTERDOWN ", ReasonClusterDown},
	{"MASTERDOWN ", ReasonMasterDown},
	{"TRYAGAIN ", ReasonFailover},
	{"MOVED ", ReasonFailover},
	{"ASK ", ReasonFailover},
	{"UNBLOCKED ", ReasonFailover},
	{"max number of clients", ReasonClients},
	{"max concurrent connections", ReasonClients}, // Upstash sends this text
	// EXECABORT does not name its cause. The cause is the error of one of the transaction's commands, and is nearly
	// always OOM.
	{"EXECABORT ", ReasonRefused},
}

// denials lists the error replies that need an operator.
var denials = []knownReply{
	{"NOAUTH ", ReasonDenied},
	{"WRONGPASS ", ReasonDenied},
	{"AUTH <password> called without any password configured", ReasonDenied},
	{"invalid password", ReasonDenied},
	{"DENIED ", ReasonDenied},
	{"NOPERM ", ReasonDenied},
	// Redis 7.0 reports a denied command inside a script without the code NOPERM.
	{"The user executing the script can't", ReasonDenied},
	{"ACL failure in script", ReasonDenied},
	// Redis does not have the command, or only under another name (rename-command).
	{"unknown command", ReasonDenied},
	{"unknown subcommand", ReasonDenied},
	{"Unknown Redis command called from", ReasonDenied},
	{"Unknown command called from", ReasonDenied}, // Valkey sends this text
}

// mistakes lists the error replies that are about one request or a wrong URL, and so never an outage. They are
// Permanent. Replies that are in none of the tables are Permanent unless Redis rejects a probe too; see unknown.go.
var mistakes = []string{
	"WRONGTYPE ",
	"NOSCRIPT ",
	"CROSSSLOT ",
	"wrong number of arguments",
	"hash value is not ",
	"value is not ",
	"syntax error",
	"BUSYGROUP ",
	"increment or decrement would overflow",
	"DB index is out of range",
	"SELECT is not allowed",
	"This instance has cluster support disabled",
}

type knownReply struct {
	prefix string
	reason Reason
}
