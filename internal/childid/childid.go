// Package childid recognizes the id that Temporal's Go SDK generates for a child workflow without a name: the run id of
// its parent, an underscore and a number. Such an id names no tenant, so the child belongs to whoever owns its parent.
package childid

import (
	"regexp"
	"strings"
)

const runIDBytes = 36

var generated = regexp.MustCompile(`^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}_\d+`)

// IsGenerated reports whether a workflow id has the form of an unnamed child's.
func IsGenerated(workflowID string) bool {
	return workflowID != "" && Leading(workflowID) == workflowID
}

// Leading returns the generated id with which a name starts, or "".
func Leading(name string) string {
	if len(name) <= runIDBytes || name[runIDBytes] != '_' { // spares most names the regular expression
		return ""
	}
	return generated.FindString(name)
}

// ParentRun returns the run id of the parent. IsGenerated must be true for workflowID.
func ParentRun(workflowID string) string { return workflowID[:runIDBytes] }

// Owner returns parentID, or "" if the child's id was chosen by a program and only has the form of a generated one.
// parentRunID is empty in the events of earlier releases; the form then decides.
func Owner(childID, parentID, parentRunID string) string {
	if parentRunID != "" && !strings.HasPrefix(childID, parentRunID+"_") {
		return ""
	}
	return parentID
}
