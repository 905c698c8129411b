package limits

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/worker"
)

// This file has the warnings that limits set, pause, resume and reset print if a change may not do what the operator
// meant.

// unknownLimit returns the warning for a limit name that no worker uses, with a hint at the most likely mistake. listed
// are the namespace's limits.
func unknownLimit(name string, targets []worker.LimitID, listed []limitadmin.Status, namespace string) string {
	others := slices.DeleteFunc(slices.Clone(listed), func(l limitadmin.Status) bool {
		isOnlyOverridden := len(l.Workers) == 0 && l.LastSeen.IsZero()
		return isOnlyOverridden || slices.Contains(targets, l.ID)
	})
	text := fmt.Sprintf("no worker uses %s in the namespace %s.", cli.Quoted(name), cli.Quoted(namespace))
	switch {
	case slices.ContainsFunc(listed, func(l limitadmin.Status) bool { return !l.LastSeen.IsZero() && slices.Contains(targets, l.ID) }):
		return text + " Its workers have stopped."
	case len(others) == 0:
		return text + " Check --temporal-namespace and --namespace."
	}

	nearest := slices.MinFunc(others, func(a, b limitadmin.Status) int { return editDistance(name, a.Name) - editDistance(name, b.Name) })
	if nearest.Name == name {
		return fmt.Sprintf("%s has --kind %s in the namespace %s, and no worker uses it with --kind %s.",
			cli.Quoted(name), nearest.Kind, cli.Quoted(namespace), targets[0].Kind)
	}
	return text + " The nearest name is " + cli.Quoted(nearest.Name) + "."
}

// editDistance is the number of characters to add, remove or replace to get from one name to the other, ignoring
// case.
func editDistance(from, to string) int {
	a, b := []rune(strings.ToLower(from)), []rune(strings.ToLower(to))
	above := make([]int, len(b)+1)
	for j := range above {
		above[j] = j
	}
	for i := range a {
		row := []int{i + 1}
		for j := range b {
			replace := above[j]
			if a[i] != b[j] {
				replace++
			}
			row = append(row, min(replace, above[j+1]+1, row[j]+1))
		}
		above = row
	}
	return above[len(b)]
}

// warnOfDeepCuts warns if a change cuts the concurrency or the token budget to less than a tenth, as when the operator
// types 400 instead of 400k.
func warnOfDeepCuts(s cli.Streams, from limits.Values, to worker.Limit) {
	check := func(what string, from, to int) {
		if to > 0 && float64(to) < float64(from)/10 {
			cli.Warn(s, "this cuts %s from %d to %d, under a tenth. If that is a typo, set it again.", what, from, to)
		}
	}
	check("the concurrency", from.Concurrency, to.Concurrency)
	check("the tokens per minute", from.TokensPerMinute, to.TokensPerMinute)
}

// followUps returns a sentence for each earlier override that will apply again when a temporary override of the limit
// expires.
func followUps(l limitadmin.Status) (lines []string) {
	describe := func(what string, o *limitadmin.Override) {
		if o != nil && o.Then != nil {
			lines = append(lines, fmt.Sprintf("After %s, the earlier override of %s applies again: %d, by %s.",
				o.Until.Sub(o.At), what, o.Then.Value, cli.Quoted(o.Then.By)))
		}
	}
	describe("the concurrency", l.Concurrency)
	describe("the tokens per minute", l.TokensPerMinute)
	return lines
}

// hasLongerPause reports whether the operator's pause had no effect, because a longer pause is in force. asked is the
// requested duration, or 0 for an indefinite pause.
func hasLongerPause(l limitadmin.Status, asked time.Duration) bool {
	return asked > 0 && l.Pause != nil && l.Pause.Until.Sub(l.Pause.At) != asked.Truncate(time.Millisecond)
}

// someOf joins names with commas. It shows the first 20, and counts the rest.
func someOf(names []string) string {
	const most = 20
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
