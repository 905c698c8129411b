// Package reason defines the texts in notifier.Event.Reason that have a special meaning. Workers and the status source
// write them, and the CLI and the web UI read them. The package also extracts the cause from the text of an error.
package reason

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// Prefixes of the reason in a RUNNING event of the status source.
const (
	// WorkflowTaskFailed precedes the error with which the workflow's code keeps failing.
	WorkflowTaskFailed = "workflow task failed: "
	// Unknown precedes the explanation of why an attempt may not be running any more.
	Unknown = "state unknown: "
)

// NotFound is the reason of an open run whose workflow id Temporal does not know. The run does not count as ended,
// since the status source may query the wrong server.
const NotFound = Unknown + "not found in Temporal (deleted, or in another cluster)"

// WorkflowEnded is the reason of a task that counts as canceled because it was open at the end of its workflow.
const WorkflowEnded = "the workflow has ended"

// PreviousRunFailed starts the part of a note that has the error of a workflow's previous run.
const PreviousRunFailed = "previous run failed"

// Limit is the prefix of the reason that the CLI and the web UI show while a task waits for a limit. The limit's name
// follows.
const Limit = "limit "

// IsTermination reports whether the reason of a FAILED workflow is that someone terminated it.
func IsTermination(text string) bool {
	return text == "terminated" || strings.HasPrefix(text, "terminated: ")
}

var (
	// wrapping matches what Temporal's SDK and net/http put around an error.
	wrapping = regexp.MustCompile(`(activity|child workflow execution|workflow execution) error \([^)]*\): ` +
		`| \(type: [^()]*\)` +
		`|(?i:get|head|post|put|patch|delete) "https?://[^"]*": `)
	// jsonMessage matches the message in the JSON body of an API's error response.
	jsonMessage = regexp.MustCompile(`"message": ?("(?:[^"\\]|\\.)+")`)
	// variable matches numbers and ids. It does not match numbers of up to three digits, such as HTTP statuses.
	variable = regexp.MustCompile(`[\w-]*\d{4}[\w-]*|\b[0-9a-f]{8}[0-9a-f-]*\b|\breq_\w+`)
)

// Cause returns the part of an error's text that tells what went wrong, for places that have no room for all of it.
func Cause(text string) string {
	if match := jsonMessage.FindStringSubmatch(text); match != nil {
		var message string
		if err := json.Unmarshal([]byte(match[1]), &message); err == nil {
			return strings.Join(strings.Fields(message), " ")
		}
	}
	if unwrapped := wrapping.ReplaceAllString(text, ""); unwrapped != "" {
		// Remove repeated parts, which arise because the error of a retry wraps the previous attempt's error.
		return strings.Join(slices.Compact(strings.Split(unwrapped, ": ")), ": ")
	}
	return text
}

// Key returns a text that is equal for errors whose causes differ only in ids and long numbers.
func Key(text string) string { return variable.ReplaceAllString(Cause(text), "#") }
