package rediserr

// outages lists the error replies that count as an outage: activities wait for its end, and use no attempt.
// The texts are from server.c (shared.*err) and cluster.c of Redis 7.0.
//
// To add one, write how it begins, without "ERR ", and its reason. A new Reason also goes into reason.go
// and into the table "Reasons" of docs/monitoring.md. For errors that are no replies, see meaningOfClientError.
var outages = []knownReply{
	{"LOADING ", ReasonLoading},
	{"BUSY ", ReasonBusy},
	{"Script killed by user", ReasonBusy}, // by an operator, as the text of BUSY advises
	{"READONLY ", ReasonReadOnly},
	{"NOREPLICAS ", ReasonNoReplicas},
	{"OOM ", ReasonOOM}, // passes when keys expire
	{"MISCONF ", ReasonMisconf},
	{"CLUSTERDOWN ", ReasonClusterDown},
	{"MASTERDOWN ", ReasonMasterDown},
	{"TRYAGAIN ", ReasonFailover},
	{"MOVED ", ReasonFailover},
	{"ASK ", ReasonFailover},
	{"UNBLOCKED ", ReasonFailover},
	{"max number of clients", ReasonClients},
	{"EXECABORT ", ReasonRefused}, // a command of the transaction has the reason, which is nearly always OOM
}

// denials lists the error replies that need an operator. All other replies are Permanent.
var denials = []knownReply{
	{"NOAUTH ", ReasonDenied},
	{"WRONGPASS ", ReasonDenied},
	{"AUTH <password> called without any password configured", ReasonDenied},
	{"DENIED ", ReasonDenied},
	{"NOPERM ", ReasonDenied},
	// Redis 7.0 reports a denied command inside a script without the code NOPERM.
	{"The user executing the script can't", ReasonDenied},
	{"ACL failure in script", ReasonDenied},
	// Redis does not have the command, or only under another name (rename-command).
	{"unknown command", ReasonDenied},
	{"unknown subcommand", ReasonDenied},
	{"Unknown Redis command called from", ReasonDenied},
}

type knownReply struct {
	begins string
	reason Reason
}
