package limitheader

import (
	"cmp"
	"slices"
	"strings"
)

// This file reads the IETF's headers RateLimit and RateLimit-Policy. Their syntax differs between the drafts of
// draft-ietf-httpapi-ratelimit-headers. Each row has the draft numbers, a RateLimit value and a RateLimit-Policy value:
//
//	to 06   RateLimit-Limit and similar, which reading.go reads   100;w=10
//	07      limit=100, remaining=50, reset=5                      100;w=10
//	to 11   "default";r=50;t=30                                   "default";q=100;w=60
//	12      default;a=50;w=30                                     default;q=100;w=60

// item is an element of a list in a header, such as `"default";r=50;t=30`.
type item struct {
	head       string
	parameters map[string]string
}

// parseList splits the value of a header into its items. It accepts more than RFC 9651 allows, because servers do not
// follow that syntax strictly.
func parseList(text string) (items []item) {
	for _, element := range splitOutsideQuotes(text, ',') {
		parts := splitOutsideQuotes(element, ';')
		it := item{head: unquoted(parts[0]), parameters: make(map[string]string)}
		for _, parameter := range parts[1:] {
			name, value, _ := strings.Cut(parameter, "=")
			it.parameters[strings.TrimSpace(name)] = unquoted(value)
		}
		if it.head != "" && len(items) < MaxLimits {
			items = append(items, it)
		}
	}
	return items
}

func splitOutsideQuotes(text string, separator byte) (parts []string) {
	start, isQuoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\' && isQuoted:
			i++
		case c == '"':
			isQuoted = !isQuoted
		case c == separator && !isQuoted:
			parts = append(parts, text[start:i])
			start = i + 1
		}
	}
	return append(parts, text[start:])
}

func unquoted(text string) string { return strings.Trim(strings.TrimSpace(text), `"`) }

// windowOf returns the window, in seconds, of the first policy whose quota equals limit. For the policy "100;w=10" and
// a limit of 100, that is 10. It returns 0 if no policy matches.
func windowOf(policies []item, limit float64) float64 {
	for _, policy := range policies {
		quota, _ := number(policy.head)
		window, _ := number(cmp.Or(policy.parameters["w"], policy.parameters["window"]))
		if quota == limit && window > 0 {
			return window
		}
	}
	return 0
}

func listOf(h Headers, name string) []item { return parseList(strings.Join(h.Values(name), ",")) }

// ietfLimits returns the limits that the header RateLimit reports, and the names of their policies, joined by "_".
func ietfLimits(h Headers, policies []item) (all []ReportedLimit, names string) {
	items := listOf(h, "Ratelimit")
	if l, found := unnamedLimit(h, items); found {
		return []ReportedLimit{l}, ""
	}
	var named []string
	for _, it := range items {
		var policy item
		if i := slices.IndexFunc(policies, func(p item) bool { return p.head == it.head }); i >= 0 {
			policy = policies[i]
		}
		remaining, found := number(cmp.Or(it.parameters["r"], it.parameters["a"]))
		if !found || cmp.Or(policy.parameters["qu"], "requests") != "requests" {
			continue
		}
		l := ReportedLimit{Name: "requests", Remaining: remaining, Reset: h.timeIn(cmp.Or(it.parameters["t"], it.parameters["w"]))}
		l.Limit, _ = number(policy.parameters["q"])
		l.WindowSeconds, _ = number(policy.parameters["w"])
		if len(items) > 1 {
			l.Policy = it.head
		}
		all = append(all, l)
		named = append(named, it.head)
	}
	slices.Sort(named)
	names = strings.Join(named, "_")
	if names == "default" {
		return all, ""
	}
	return all, names
}

// unnamedLimit reads the header RateLimit in the form of draft 07, such as "limit=100, remaining=50, reset=5".
func unnamedLimit(h Headers, items []item) (l ReportedLimit, found bool) {
	l.Name = "requests"
	for _, it := range items {
		switch name, value, _ := strings.Cut(it.head, "="); name {
		case "limit":
			l.Limit, _ = number(value)
		case "remaining":
			l.Remaining, found = number(value)
		case "reset":
			l.Reset = h.timeIn(value)
		}
	}
	return l, found
}
