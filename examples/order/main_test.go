package main

import (
	"testing"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/testsuite"
)

func TestCheckout(t *testing.T) {
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivity(chargeCard)
	refs := env.SaveConfigs(temporalredis.Entry{ID: "charge-1", Value: charge{Amount: 42}})
	env.ExecuteWorkflow(checkout, "acme", refs)
	if err := env.GetWorkflowError(); err != nil {
		t.Fatal(err)
	}
	events := env.Events(t.Context(), "default-test-workflow-id", temporalredis.Event.EndsWorkflow)
	if last := events[len(events)-1]; last.Status != "SUCCESS" {
		t.Errorf("the workflow ended with %s", last.Status)
	}
}
