package statecache

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"

	"github.com/compozy/temporal-redis/redisstate/internal/exactcopy"
)

// Codec converts states to JSON and back.
type Codec struct {
	Marshal   func(state any) ([]byte, error)
	Unmarshal func(data []byte, state any) error
}

// An encoded state is the JSON of its exactcopy.Patch, which may be missing, then a line break, and then its own JSON.
var patchEnd = []byte("\n")

var errDecodePanicked = errors.New("decoding or comparing the state has panicked; check its UnmarshalJSON, Equal and Cmp, and Options.Codec")

// encode returns a state in a form from which decode creates an equal state, or an error if it cannot.
func encode[T any](codec Codec, state T) (encoded []byte, err error) {
	text, err := codec.Marshal(state)
	if err != nil {
		return nil, err
	}
	defer func() {
		if recover() != nil { // the caller still gets the state that Load has returned
			encoded, err = nil, errDecodePanicked
		}
	}()
	var copied T
	if err := codec.Unmarshal(text, &copied); err != nil {
		return nil, err
	}
	patch, err := exactcopy.Diff(&state, &copied)
	if patch == nil {
		return slices.Concat(patchEnd, text), err
	}

	// Try the patch as a reader would apply it.
	patchText, _ := json.Marshal(patch) // it has only maps and strings
	if err := applyPatch(patchText, &copied); err != nil {
		return nil, err
	}
	if !exactcopy.Equal(&state, &copied) {
		return nil, errors.New("its decoded copy differs")
	}
	return slices.Concat(patchText, patchEnd, text), nil
}

// decode decodes the result of encode into a new state.
func decode[T any](codec Codec, encoded []byte) (state T, err error) {
	patchText, text, _ := bytes.Cut(encoded, patchEnd)
	err = codec.Unmarshal(text, &state)
	if err == nil && len(patchText) > 0 {
		err = applyPatch(patchText, &state)
	}
	return state, err
}

func applyPatch[T any](text []byte, state *T) error {
	var patch exactcopy.Patch
	if json.Unmarshal(text, &patch) != nil {
		return errors.New("the stored state is damaged")
	}
	return exactcopy.Apply(state, patch)
}
