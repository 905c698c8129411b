// Package private lets an exported type give other packages of this module something that programs cannot reach. The
// type embeds a Part under an unexported alias, which adds no exported name:
//
//	type holdsPart = private.Part[hold.Store[*Lease]]
//
//	type Manager struct {
//		holdsPart
//	}
//
// private.Of(manager) then returns the hold.Store. It does not compile for a type without a Part. A type can have only
// one Part, so a program's type that embeds two owners side by side is not an Owner itself.
package private

// Part keeps a value for Of.
type Part[T any] struct{ value T }

// NewPart returns a Part with the value.
func NewPart[T any](value T) Part[T] { return Part[T]{value} }

func (p Part[T]) part() T { return p.value }

// Owner is a type that embeds a Part, directly or through another type.
type Owner[T any] interface{ part() T }

// Of returns the value of the owner's Part.
func Of[T any](owner Owner[T]) T { return owner.part() }
