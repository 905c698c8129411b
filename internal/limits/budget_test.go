package limits

import (
	"testing"
	"time"
)

func TestBudget_drops_unreported_spending_that_has_since_been_refilled(t *testing.T) {
	t.Parallel()
	now := time.Now()
	b := budget{rate: 60}
	b.add(charges{spent: 600}, now)
	b.forgetRepaid(now.Add(4 * time.Minute))
	if got := int(b.unsent.spent + 0.5); got != 360 {
		t.Errorf("got %d unsent tokens after 4 of 10 minutes; want 360", got)
	}
}
