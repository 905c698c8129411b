package accounts

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

// storedFields has the JSON fields of a state for each stateFormat. Never edit an entry, because released workers use
// that format.
var storedFields = map[int]string{
	3: `buckets{counts_max_tokens is_closed is_enforced is_sizeless is_unitless kind left limit longest_reset peak
		rate reset_at reset_unit seen size unit unreported valid window} clock code epoch gap host is_denied limit
		lines{age cost is_successor length priority ttl} mixed_until model next pace{accepted busy_after busy_at
		ceiling in_a_row is_open is_testing last marks paused_after pauses rate rejected_at resumes_at rises
		round{after began failed lull{accepted longest since} rejected} slowed_at stray} pause retrying{at count
		longest} stalled_at status taken version`,
}

func TestStored_fields_change_only_with_stateFormat(t *testing.T) {
	t.Parallel()
	got := strings.Join(jsonFields(reflect.TypeFor[state]()), " ")
	want := strings.Join(strings.Fields(storedFields[stateFormat]), " ")
	if got != want {
		t.Errorf("a worker erases the fields that it does not know; restore them, or raise stateFormat\ngot  %s\nwant %s", got, want)
	}
}

func TestStored_constants_keep_their_values(t *testing.T) {
	t.Parallel()
	got := encode([]any{
		[]any{requests, input, output, inputAndOutput},
		[]kind{refilling, window, sliding, movingReset},
		string([]pace.Outcome{pace.Rejected, pace.RejectedWithLongWait, pace.Ignored}),
	})
	if want := `[[0,1,2,3],[0,1,2,3],"xw-"]`; string(got) != want {
		t.Errorf("got %s; want %s, as released workers read them", got, want)
	}
}

// jsonFields returns the sorted names of a type's JSON fields. The fields of a nested type follow its name in braces.
func jsonFields(of reflect.Type) (names []string) {
	if of.Kind() == reflect.Map {
		of = of.Elem()
	}
	if of.Kind() != reflect.Struct {
		return nil
	}
	for field := range of.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		inner := jsonFields(field.Type)
		switch {
		case field.Anonymous:
			names = append(names, inner...)
		case !field.IsExported():
		case inner != nil:
			names = append(names, name+"{"+strings.Join(inner, " ")+"}")
		default:
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
