package redisstate

import (
	"cmp"
	"strconv"
	"strings"
)

// oldestMajor is the oldest major version of Redis that has all required commands: 7.0
// added SET with both NX and GET, and PEXPIRE with GT.
const oldestMajor = 7

// neededCommands are commands that this module needs, and that operators sometimes rename or services leave out.
var neededCommands = []string{"eval", "evalsha", "bzpopmin", "watch", "multi", "exec", "publish", "subscribe", "scan"}

// nodeFacts is what a server reports about itself, as far as the user's permissions allow.
type nodeFacts struct {
	fields          map[string]string // from the replies to INFO and CLUSTER INFO
	infoDenied      bool
	missingCommands []string // the neededCommands that the server lacks
}

func (f nodeFacts) report(address string) NodeReport {
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(f.fields[name], 10, 64)
		return n
	}
	return NodeReport{
		Address:         address,
		Version:         f.fields["redis_version"],
		Mode:            cmp.Or(f.fields["redis_mode"], f.fields["server_mode"]), // Valkey calls it server_mode
		Role:            f.fields["role"],
		UsedMemory:      number("used_memory"),
		MaxMemory:       number("maxmemory"),
		MaxMemoryPolicy: f.fields["maxmemory_policy"],
		AppendOnly:      map[string]string{"1": "yes", "0": "no"}[f.fields["aof_enabled"]],
		RunID:           f.fields["run_id"],
		ClusterState:    f.fields["cluster_state"],
	}
}

// isTooOld reports whether a version is before oldestMajor. It returns false for a version that is not a number.
func isTooOld(version string) bool {
	digits, _, _ := strings.Cut(version, ".")
	major, err := strconv.Atoi(digits)
	return err == nil && major < oldestMajor
}

// addFindings adds what an operator should know about a usable server.
func (r *Report) addFindings(n NodeReport, facts nodeFacts) {
	if facts.infoDenied {
		r.add(TopicUnknown, n.Address, "the user may not call INFO, so version, memory policy and persistence were not checked; "+
			"make sure that the policy is noeviction, or grant +info")
	}
	if policy := n.MaxMemoryPolicy; policy != "" && policy != "noeviction" {
		text := "maxmemory-policy is " + policy + ": when memory is full, Redis evicts locks, configs and events" +
			" (volatile policies too, since all keys of the plugin have a TTL); two activities may then hold one lock, and configs go missing" +
			"; set noeviction, under which writes fail and are retried, or use a separate Redis"
		if n.MaxMemory == 0 {
			text += " (no maxmemory is set here, so this applies once one is)"
		}
		r.add(TopicEviction, n.Address, text)
	}
	if n.AppendOnly == "no" {
		r.add(TopicPersistence, n.Address, "there is no append-only file: a restart loses locks, "+
			"so a lock may be granted again while its holder is still running, and it loses configs; "+
			"set appendonly yes (for locks with appendfsync always), and be able to save configs again")
	}
	const allSlots = "16384"
	if assigned := facts.fields["cluster_slots_assigned"]; assigned != "" && assigned != allSlots {
		r.add(TopicSlots, n.Address, "only "+assigned+" of "+allSlots+" slots have a master (cluster-require-full-coverage is off): "+
			"keys of the others cannot be reached; assign them")
	}
	for _, command := range facts.missingCommands {
		r.add(TopicCommands, n.Address, "Redis does not have "+strings.ToUpper(command)+" under that name: activities that need it wait, "+
			"and status events may stay in the worker; remove its rename-command from Redis' configuration")
	}
}

func (r *Report) add(topic Topic, node, text string) {
	r.Findings = append(r.Findings, Finding{Topic: topic, Node: node, Text: text})
}
