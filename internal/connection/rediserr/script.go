package rediserr

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	// scriptLine matches the line number in the error reply of a failed script.
	scriptLine = regexp.MustCompile(`user_script:(\d+)`)
	// scriptCall finds the commands that a script calls.
	scriptCall = regexp.MustCompile(`\bcall\('(\w+)'`)
)

// NameCommand adds a remedy to err that names the command which Redis has denied inside a script. It finds the command
// in the script's source, because the reply of Redis 7.0 does not name it, and no version names a renamed command.
// Other errors are returned unchanged.
func NameCommand(err error, source string) error {
	if !isDeniedInScript(err) {
		return err
	}
	lines := strings.Split(source, "\n")
	if found := scriptLine.FindStringSubmatch(err.Error()); found != nil {
		if n, _ := strconv.Atoi(found[1]); 0 < n && n <= len(lines) && scriptCall.MatchString(lines[n-1]) {
			source = lines[n-1]
		}
	}
	var commands []string
	for _, call := range scriptCall.FindAllStringSubmatch(source, -1) {
		commands = append(commands, call[1])
	}
	return NameCommands(err, commands...)
}

// NameCommands adds a remedy that lists commands, if Redis has denied a command inside a script whose source is not
// available. It keeps a remedy that err already has.
func NameCommands(err error, commands ...string) error {
	if !isDeniedInScript(err) || RemedyOf(err) != "" {
		return err
	}
	names := slices.Compact(slices.Sorted(slices.Values(commands)))
	return WithRemedy(err, "the user must be allowed to call "+strings.Join(names, ", ")+" (docs/acl.md)")
}

// isDeniedInScript reports whether a script has called a command that the user may not call, or that Redis does not have.
func isDeniedInScript(err error) bool {
	text, _ := replyText(err)
	return ReasonOf(err) == ReasonDenied && strings.Contains(text, " script") && !strings.Contains(text, " key")
}
