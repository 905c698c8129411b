package canonicaljson

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestUnmarshal_decodes_bytes_as_encoding_json_does(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`"eA=="`, `"+/+/"`, `""`, `"+\/+\/"`, `"eA\n=="`, `"\u0065A=="`, ` "eA==" `, `[1,2]`, `null`,
		`"eA"`, `"not base64"`, `"`, `"eA==`, `"eA==""eA=="`, `{}`, `7`,
	} {
		var got, want []byte
		err, wantErr := Unmarshal([]byte(text), &got), json.Unmarshal([]byte(text), &want)
		if !reflect.DeepEqual(got, want) || (err == nil) != (wantErr == nil) {
			t.Errorf("%s: got %#v, %v; want %#v, %v", text, got, err, want, wantErr)
		}
	}
}
