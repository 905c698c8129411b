package main

import (
	"cmp"
	"fmt"
	"go/types"
	"slices"
	"strings"
)

// lister collects the features of a module's API: one line for each exported name, field, method or other property that
// programs can rely on.
type lister struct {
	module string
	seen   map[*types.TypeName]bool
	lines  []string
}

// features returns the sorted lines that describe the API of a module's public packages.
func features(module string, public []*types.Package) []string {
	l := &lister{module: module, seen: make(map[*types.TypeName]bool)}
	for _, p := range public {
		for _, name := range p.Scope().Names() {
			if object := p.Scope().Lookup(name); object.Exported() {
				l.object(object)
			}
		}
	}
	slices.Sort(l.lines)
	return slices.Compact(l.lines)
}

func (l *lister) add(parts ...string) { l.lines = append(l.lines, strings.Join(parts, " ")) }

func (l *lister) object(o types.Object) {
	name := l.nameOf(o)
	switch o := o.(type) {
	case *types.Const:
		l.add(name, "const", l.text(o.Type()))
		if o.Name() != "Version" { // omit the value of Version, which changes with each release
			l.add(name, "=", o.Val().ExactString())
		}
	case *types.Var:
		l.add(name, "var", l.text(o.Type()))
	case *types.Func:
		l.add(name, l.text(o.Type()))
	case *types.TypeName:
		if target := l.text(o.Type()); o.IsAlias() {
			l.add(name, "=", target)
		}
	}
}

func (l *lister) nameOf(o types.Object) string {
	if o.Pkg() == nil { // a predeclared name, such as error
		return o.Name()
	}
	path := strings.TrimPrefix(strings.TrimPrefix(o.Pkg().Path(), l.module), "/")
	return cmp.Or(path, o.Pkg().Name()) + "." + o.Name()
}

// owns reports whether the module declares an object. Fields and methods that are promoted from a dependency's type are
// not listed, because they vary with the dependency's version.
func (l *lister) owns(o types.Object) bool {
	return o.Pkg() != nil && strings.HasPrefix(o.Pkg().Path(), l.module)
}

// named adds the lines for a named type of the module: its underlying type, fields and methods, and whether it is comparable.
func (l *lister) named(t *types.Named) {
	o := t.Obj()
	// Only package worker can make a wiring.Host, so programs reach no type through it.
	if !l.owns(o) || l.seen[o] || o.Pkg().Name() == "wiring" {
		return
	}
	l.seen[o] = true
	name := l.nameOf(o) + l.typeParameters(t.TypeParams())
	if types.Comparable(t) {
		l.add(name, "is comparable")
	}
	switch underlying := t.Underlying().(type) {
	case *types.Struct:
		l.add(name, "struct")
		l.fields(name, underlying)
	case *types.Interface:
		// List all methods on one line, so that adding a method counts as incompatible: it breaks the interface's
		// implementations.
		l.add(name, l.text(underlying))
		return
	default:
		l.add(name, l.text(underlying))
	}
	for prefix, receiver := range map[string]types.Type{"": t, "*": types.NewPointer(t)} {
		for method := range types.NewMethodSet(receiver).Methods() {
			if method.Obj().Exported() && l.owns(method.Obj()) {
				l.add(name, prefix+"method", method.Obj().Name(), l.text(method.Type()))
			}
		}
	}
}

func (l *lister) fields(name string, s *types.Struct) {
	for field := range s.Fields() {
		if field.Exported() && l.owns(field) {
			l.add(name, "field", field.Name(), l.text(field.Type()))
		}
		if promoted, isStruct := field.Type().Underlying().(*types.Struct); isStruct && field.Embedded() {
			l.fields(name, promoted)
		}
	}
}

// text formats a type without the names of parameters. It also adds the lines for each named type that the type refers to.
func (l *lister) text(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if t.String() == "encoding/json/jsontext.Value" { // RawMessage is an alias of it
			return "encoding/json.RawMessage"
		}
		l.named(t.Origin())
		if t.TypeArgs().Len() == 0 {
			return l.nameOf(t.Obj())
		}
		return l.nameOf(t.Obj()) + "[" + join(slices.Collect(t.TypeArgs().Types()), l.text) + "]"
	case *types.Pointer:
		return "*" + l.text(t.Elem())
	case *types.Slice:
		return "[]" + l.text(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), l.text(t.Elem()))
	case *types.Map:
		return "map[" + l.text(t.Key()) + "]" + l.text(t.Elem())
	case *types.Chan:
		return [...]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + l.text(t.Elem())
	case *types.Signature:
		return l.signature(t)
	case *types.Interface:
		if !t.IsMethodSet() {
			return t.String()
		}
		method := func(m *types.Func) string { return m.Name() + " " + l.text(m.Type()) }
		return "interface{" + join(slices.Collect(t.Methods()), method) + "}"
	default:
		return t.String()
	}
}

func (l *lister) signature(s *types.Signature) string {
	typeOf := func(v *types.Var) string { return l.text(v.Type()) }
	parameters := join(slices.Collect(s.Params().Variables()), typeOf)
	if s.Variadic() {
		parameters += "..."
	}
	return "func" + l.typeParameters(s.TypeParams()) + "(" + parameters + ") (" + join(slices.Collect(s.Results().Variables()), typeOf) + ")"
}

func (l *lister) typeParameters(all *types.TypeParamList) string {
	if all.Len() == 0 {
		return ""
	}
	return "[" + join(slices.Collect(all.TypeParams()), func(p *types.TypeParam) string { return l.text(p.Constraint()) }) + "]"
}

func join[T any](all []T, text func(T) string) string {
	texts := make([]string, len(all))
	for i, one := range all {
		texts[i] = text(one)
	}
	return strings.Join(texts, ", ")
}
