package redisstate

import "testing"

func TestFromContext_returns_the_config_that_was_added_last(t *testing.T) {
	t.Parallel()
	if got, ok := FromContext(t.Context()); ok || !got.IsZero() {
		t.Errorf("without a config: got %v, %t; want none", got.Ref, ok)
	}
	first, err := NewConfig("charge", "order-1", 42)
	must(t, err)
	last, err := NewConfig("refund", "order-1", 7)
	must(t, err)

	ctx := WithConfig(WithConfig(t.Context(), first), last)
	if got, ok := FromContext(ctx); !ok || got != last {
		t.Errorf("got %v, %t; want %v, and not a copy of its content", got.Ref, ok, last.Ref)
	}
}
