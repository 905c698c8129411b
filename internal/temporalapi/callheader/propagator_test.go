package callheader

import (
	"context"
	"slices"
	"testing"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

// fieldNames is a header whose fields have no values.
type fieldNames []string

func (f fieldNames) Get(name string) (*commonpb.Payload, bool) { return nil, slices.Contains(f, name) }

func (f fieldNames) ForEachKey(handle func(string, *commonpb.Payload) error) error {
	for _, name := range f {
		if err := handle(name, nil); err != nil {
			return err
		}
	}
	return nil
}

// listing is a propagator that records what it finds in a header.
type listing struct {
	workflow.ContextPropagator
	listed      []string
	foundByName bool
}

func (l *listing) Extract(ctx context.Context, r workflow.HeaderReader) (context.Context, error) {
	return ctx, l.read(r)
}

func (l *listing) ExtractToWorkflow(ctx workflow.Context, r workflow.HeaderReader) (workflow.Context, error) {
	return ctx, l.read(r)
}

func (l *listing) read(r workflow.HeaderReader) error {
	_, l.foundByName = r.Get(Key)
	return r.ForEachKey(func(name string, _ *commonpb.Payload) error {
		l.listed = append(l.listed, name)
		return nil
	})
}

func TestHideFrom_shows_the_field_of_an_activity_only_by_name(t *testing.T) {
	t.Parallel()
	own := new(listing)
	_, err := HideFrom([]workflow.ContextPropagator{own})[0].Extract(t.Context(), fieldNames{"a", Key, "b"})
	testinfra.Must(t, err)
	if !slices.Equal(own.listed, []string{"a", "b"}) || !own.foundByName {
		t.Errorf("got %+v; want the other fields in the list, and the plugin's by name", own)
	}
}

// A workflow of an earlier release may have got a forwarded field, and its commands may depend on that.
func TestHideFrom_hides_nothing_from_a_workflow(t *testing.T) {
	t.Parallel()
	own := new(listing)
	_, err := HideFrom([]workflow.ContextPropagator{own})[0].ExtractToWorkflow(nil, fieldNames{"a", Key})
	testinfra.Must(t, err)
	if !slices.Equal(own.listed, []string{"a", Key}) {
		t.Errorf("got the fields %q; want all", own.listed)
	}
}

func TestHideFrom_wraps_once_and_leaves_its_argument_alone(t *testing.T) {
	t.Parallel()
	own := new(listing)
	given := []workflow.ContextPropagator{activitytask.Propagator{}, own}
	want := []workflow.ContextPropagator{activitytask.Propagator{}, withoutKey{own}}
	if got := HideFrom(HideFrom(given)); !slices.Equal(got, want) || given[1] != own {
		t.Errorf("got %#v, and the argument is %#v; want %#v", got, given, want)
	}
}
