package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

const (
	internalSource = `package limits
type Status struct { Waiters int; Account *Account; hidden int }
type Account struct { Cause string }
type Unreachable struct { Field int }
func (Status) String() string { return "" }`
	publicSource = `package worker
import "m/internal/limits"
type LimitStatus = limits.Status
type Source interface { Load(id string) error }
type Key struct { ID string }
const Default = 8
func Limits(names ...string) []LimitStatus { return nil }`
)

type importOnly struct{ *types.Package }

func (i importOnly) Import(string) (*types.Package, error) { return i.Package, nil }

// featuresAfter lists the two sources after a replacement.
func featuresAfter(t *testing.T, old, replacement string) []string {
	t.Helper()
	var last *types.Package
	for _, p := range [][2]string{{"m/internal/limits", internalSource}, {"m/worker", publicSource}} {
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, "", strings.Replace(p[1], old, replacement, 1), 0)
		if err != nil {
			t.Fatal(err)
		}
		if last, err = (&types.Config{Importer: importOnly{last}}).Check(p[0], files, []*ast.File{file}, nil); err != nil {
			t.Fatal(err)
		}
	}
	return features("m", []*types.Package{last})
}

func TestAPIList_detects_breaking_changes_and_allows_compatible_ones(t *testing.T) {
	t.Parallel()
	released := featuresAfter(t, "", "")
	for _, c := range []struct {
		old, replacement string
		breaks           bool
	}{
		{"Waiters int;", "", true}, // a field of an alias of an internal type
		{"Cause string", "Cause error", true},
		{"func (Status)", "func (*Status)", true},
		{"error }", "error; Close() }", true},
		{"ID string }", "ID string; tags []string }", true},
		{"= 8", "= 2", true},
		{"...string", "[]string", true},
		{"hidden int", "More int", false},
		{"Field int", "", false},
		{"Load(id ", "Load(key ", false},
	} {
		now := featuresAfter(t, c.old, c.replacement)
		lost := slices.DeleteFunc(slices.Clone(released), func(line string) bool { return slices.Contains(now, line) })
		if (len(lost) > 0) != c.breaks {
			t.Errorf("%q to %q: lost %q; want a loss: %v", c.old, c.replacement, lost, c.breaks)
		}
	}
}
