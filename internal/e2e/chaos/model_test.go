//go:build integration && chaos

package chaos

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

func hash(parts ...string) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(parts, "|"))))
}

func text(seed string, size int) string { return strings.Repeat(hash(seed), size/16) }

// pad returns the content that gives a payload its size.
func (f *flow) pad(use string) string {
	if f.large {
		return text(f.id+use, 20_000)
	}
	return use
}

func (s *step) pad(use string) string {
	switch {
	case s.has("huge"): // too large for history
		return text(s.id+use, 2_200_000)
	case s.has("document") && use == "argument":
		return text(s.id, documentBytes)
	case s.has("large"):
		return text(s.id+use, 20_000)
	}
	return use
}

func (s *step) childArgument(i int) string { return text(fmt.Sprint(s.id, ".", i), childBytes) }

// model computes a State without Temporal, Redis or the plugin.
type model struct{ sum, config string }

func (f *flow) expected() string {
	m := model{hash("", f.pad("argument")), f.id}
	for i, s := range f.steps {
		if i == f.gateAt && f.needsMessage() {
			m.sum = hash(m.sum, f.pad("message"))
		}
		m = m.after(s)
	}
	return m.sum
}

func (m model) after(s *step) model {
	switch s.kind {
	case "activity", "local":
		m.sum = hash(m.sum, s.id, s.pad("argument"))
		for _, feature := range s.features {
			switch feature {
			case "config", "get":
				m.sum = hash(m.sum, configText(m.config))
			case "save", "overwrite":
				m.config = s.id
			}
		}
		m.sum = hash(m.sum, s.pad("result"))
	case "continue":
		m.sum = hash(m.sum, s.flow.pad("argument"))
	case "pin":
		m.config = "shared"
	case "many-children":
		for i := range fanOutChildren {
			m.sum = hash(m.sum, hash(s.childArgument(i)))
		}
	case "parallel", "many-activities", "backlog":
		before := m
		for _, branch := range s.steps {
			m.sum = hash(m.sum, before.after(branch).sum)
		}
	default:
		for _, inner := range s.steps {
			m = m.after(inner)
		}
	}
	return m
}
