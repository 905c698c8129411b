package reason

import "testing"

func TestCause_extracts_the_message_from_HTTP_and_Temporal_errors(t *testing.T) {
	t.Parallel()
	const activityError = "activity error (type: Ask, scheduledEventID: 5, startedEventID: 6, identity: 7@host@): "
	for text, want := range map[string]string{
		`POST "https://api.example.com/v1": 400 Bad Request {"error":{"message":"prompt is \"too\"\nlong"}} at main.go`: `prompt is "too" long`,
		`ask: Post "https://api.example.com/v1": connection refused`:                                                    "ask: connection refused",
		activityError + "card declined (type: NoMoney, retryable: true)":                                                "card declined",
		`500 {"message":"the text was cut he… [cut]`:                                                                    `500 {"message":"the text was cut he… [cut]`,
		"activity timeout (type: StartToClose): activity timeout (type: StartToClose)":                                  "activity timeout",
		activityError:       activityError,
		"dial tcp: refused": "dial tcp: refused",
	} {
		if got := Cause(text); got != want {
			t.Errorf("%s: got %q; want %q", text, got, want)
		}
	}
}

func TestKey_ignores_ids_but_not_HTTP_statuses(t *testing.T) {
	t.Parallel()
	if a, b := Key("order-1042: 214532 tokens (req_8fK2)"), Key("order-2077: 200001 tokens (req_x)"); a != b {
		t.Errorf("got %q and %q; want one key", a, b)
	}
	if Key("status 402") == Key("status 503") {
		t.Error("got one key for two statuses")
	}
}
