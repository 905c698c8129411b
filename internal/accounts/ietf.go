package accounts

import (
	"cmp"
	"slices"
	"strings"
)

// This file reads the headers RateLimit and RateLimit-Policy, in the drafts of draft-ietf-httpapi-ratelimit-headers:
//
//	to 06   RateLimit-Limit and its likes, which gauge.go reads   100;w=10
//	07      limit=100, remaining=50, reset=5                      100;w=10
//	to 11   "default";r=50;t=30                                   "default";q=100;w=60
//	12      default;a=50;w=30                                     default;q=100;w=60

// item is an element of a list in a header, such as `"default";r=50;t=30`.
type item struct {
	head       string
	parameters map[string]string
}

// parseList is more lenient than RFC 9651, as servers are.
func parseList(text string) (items []item) {
	for _, element := range splitOutsideQuotes(text, ',') {
		parts := splitOutsideQuotes(element, ';')
		it := item{head: unquoted(parts[0]), parameters: make(map[string]string)}
		for _, parameter := range parts[1:] {
			name, value, _ := strings.Cut(parameter, "=")
			it.parameters[strings.TrimSpace(name)] = unquoted(value)
		}
		if it.head != "" && len(items) < maxBuckets {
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

// windowOf returns the window of the first policy such as "100;w=10" that has a limit, or 0.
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

func (h headers) list(name string) []item { return parseList(strings.Join(h.Values(name), ",")) }

// ietfGauges returns the gauges of the header RateLimit, and the names of their policies.
func (h headers) ietfGauges(policies []item) (all []gauge, names string) {
	items := h.list("Ratelimit")
	if g, found := h.unnamedGauge(items); found {
		return []gauge{g}, ""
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
		g := gauge{name: "requests", remaining: remaining, reset: h.timeIn(cmp.Or(it.parameters["t"], it.parameters["w"]))}
		g.limit, _ = number(policy.parameters["q"])
		g.window, _ = number(policy.parameters["w"])
		if len(items) > 1 {
			g.name += " (" + shownName(it.head) + ")"
		}
		all = append(all, g)
		named = append(named, it.head)
	}
	slices.Sort(named)
	names = strings.Join(named, "_")
	if names == "default" {
		return all, ""
	}
	return all, names
}

// unnamedGauge reads the form of draft 07.
func (h headers) unnamedGauge(items []item) (g gauge, found bool) {
	g.name = "requests"
	for _, it := range items {
		switch name, value, _ := strings.Cut(it.head, "="); name {
		case "limit":
			g.limit, _ = number(value)
		case "remaining":
			g.remaining, found = number(value)
		case "reset":
			g.reset = h.timeIn(value)
		}
	}
	return g, found
}
