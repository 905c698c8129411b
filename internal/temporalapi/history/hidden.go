package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

// Converters tracks the failure converters of a program's clients, to find out whether they write error texts to
// history or hide them. The zero value is ready for use, and safe for concurrent use.
type Converters struct {
	anyHides atomic.Bool
	own      atomic.Pointer[converter.FailureConverter] // the converter that was added last
}

// Add notes the converter of a client, which may be nil.
func (c *Converters) Add(of converter.FailureConverter) {
	_, isOfSDK := of.(*temporal.DefaultFailureConverter)
	switch {
	case of == nil:
	case !shows(of, errors.New("temporal-redis checks whether this text is hidden")):
		c.anyHides.Store(true)
	case !isOfSDK:
		c.own.Store(&of)
	}
}

// Show reports whether the program's failure converter is known to leave the text of this error in history. A
// converter may hide the texts of only some errors.
func (c *Converters) Show(err error) bool {
	own := c.own.Load()
	return own != nil && !c.anyHides.Load() && shows(*own, err)
}

func shows(c converter.FailureConverter, err error) bool {
	defer func() { _ = recover() }() // the SDK's converter panics if its codec fails
	for failure := c.ErrorToFailure(err); failure != nil; failure = failure.GetCause() {
		if strings.Contains(failure.GetMessage(), textOf(err)) {
			return true
		}
	}
	return false
}

// TypeOf returns Event.Reason for an error whose text is hidden: its type, as history has it.
func TypeOf(err error) string {
	if app, ok := errors.AsType[*temporal.ApplicationError](err); ok {
		return cmp.Or(excerpt.Line(app.Type(), maxReasonBytes), "error")
	}
	switch {
	case temporal.IsCanceledError(err), errors.Is(err, context.Canceled):
		return "canceled"
	case temporal.IsPanicError(err):
		return "PanicError"
	case temporal.IsTimeoutError(err):
		return "TimeoutError"
	}
	name := fmt.Sprintf("%T", err)
	name = name[strings.LastIndex(name, ".")+1:]
	if name == "errorString" { // the type of errors.New, which history records without a type
		return "error"
	}
	return name
}
