package canonicaljson

import "testing"

type toolList struct{ Tools []string }

// toolUser has exported fields behind an unexported pointer.
type toolUser struct{ *toolList }

func (u *toolUser) UnmarshalJSON(text []byte) error {
	u.toolList = new(toolList)
	return Unmarshal(text, u.toolList)
}

func TestClip_follows_an_embedded_pointer_to_an_unexported_type(t *testing.T) {
	t.Parallel()
	decode := func(v any) error {
		return Unmarshal([]byte(`{"a":{"Tools":["x","y","z"]},"b":{"Tools":["x","y","z"]}}`), v)
	}
	var users map[string]toolUser
	if err := decode(&users); err != nil {
		t.Fatal(err)
	}
	Clip(&users, true, decode)
	if a, b := cap(users["a"].Tools), cap(users["b"].Tools); a != 3 || b != 3 {
		t.Errorf("got the capacities %d and %d; want 3", a, b)
	}
}
