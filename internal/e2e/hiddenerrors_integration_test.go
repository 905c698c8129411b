//go:build integration

package e2e

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	failurepb "go.temporal.io/api/failure/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/notifier"
)

// encodingSome is a program's failure converter that hides only the texts with a word.
type encodingSome struct {
	converter.FailureConverter
	word string
}

func (c encodingSome) ErrorToFailure(err error) *failurepb.Failure {
	if err != nil && strings.Contains(err.Error(), c.word) {
		return c.FailureConverter.ErrorToFailure(err)
	}
	return temporal.GetDefaultFailureConverter().ErrorToFailure(err)
}

const privateText = "card 4111 is declined"

func decline(context.Context) error { return temporal.NewApplicationError(privateText, "Declined") }

func failEverywhere(ctx workflow.Context, panics bool) error {
	options := attempts(1)
	local := workflow.LocalActivityOptions{StartToCloseTimeout: options.StartToCloseTimeout, RetryPolicy: options.RetryPolicy}
	_ = workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, options), "act").Get(ctx, nil)
	_ = workflow.ExecuteLocalActivity(workflow.WithLocalActivityOptions(ctx, local), "act").Get(ctx, nil)
	if panics {
		panic(privateText)
	}
	return errors.New(privateText)
}

func TestEventsShowNoMoreOfAnErrorThanHistory(t *testing.T) {
	t.Parallel()
	encoding := temporal.NewDefaultFailureConverter(temporal.DefaultFailureConverterOptions{EncodeCommonAttributes: true})
	texts, types := []string{privateText}, []string{"Declined", "error"}
	for name, test := range map[string]struct {
		converter        converter.FailureConverter
		onWorker, panics bool
		reasons          []string
	}{
		"the default":                    {onWorker: true, reasons: texts},
		"encoding":                       {converter: encoding, panics: true, reasons: types},
		"encoding, plugin on the worker": {converter: encoding, onWorker: true, reasons: types},
		"encoding this text":             {converter: encodingSome{encoding, "card"}, reasons: types},
		"encoding other texts":           {converter: encodingSome{encoding, "passport"}, reasons: texts},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			o := sdkworker.Options{WorkflowPanicPolicy: sdkworker.FailWorkflow}
			s := newSetupOn(t, !test.onWorker, client.Options{FailureConverter: test.converter}, &o)
			s.serveHolds(t, o, decline, failEverywhere)
			var reasons []string
			for _, ev := range s.events(ctx, t, s.start(ctx, t, failEverywhere, test.panics).GetID()) {
				if ev.Status == notifier.StatusFailed {
					reasons = append(reasons, ev.Reason)
				}
			}
			if !slices.Equal(slices.Compact(slices.Clone(reasons)), test.reasons) {
				t.Errorf("got the reasons %q; want only %q", reasons, test.reasons)
			}
		})
	}
}
