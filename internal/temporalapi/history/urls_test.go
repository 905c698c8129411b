package history

import (
	"strings"
	"testing"
)

func TestWithoutQueries_removes_every_query_and_keeps_the_cause(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ text, want string }{
		{`dial wss://h/v1?key=S failed`, `dial wss://h/v1?… failed`},
		{`HTTPS://h?S and postgres://h/db?a=1&password=S differ`, `HTTPS://h?… and postgres://h/db?… differ`},
		{`open file:a.db?pass=S or mailto:a@b?body=S`, `open file:a.db?… or mailto:a@b?…`},
		{`Get "h.test/v1?key=S S": unsupported protocol scheme ""`, `Get "h.test/v1?…": unsupported protocol scheme ""`},
		{`Get "https://h/?q=S S&f={\"S\": \"S?\"} S": EOF`, `Get "https://h/?…": EOF`},
		{`Get "https://h/o'b?ids=["S", "S"]": EOF`, `Get "https://h/o'b?…": EOF`},
		{`parse "https://h /a b? S": invalid`, `parse "https://h /a b?…": invalid`},
		{`tool: "Get \"https://h?q=\\\"S\\\" S\": EOF"`, `tool: "Get \"https://h?…\": EOF"`},
		{`url 'https://h?q=S S' is gone`, `url 'https://h?…' is gone`},
		{`Get "https://h?q=S S`, `Get "https://h?…`},
		{`GET https://h?q="S"&name=S S&next=https://h?S&key=S failed`, `GET https://h?… failed`},
		{`{"url":"https:\/\/h\/?S","error":"too many"}`, `{"url":"https:\/\/h\/?…","error":"too many"}`},
		{`url 'https://h?q=S',S' is gone`, `url 'https://h?…`},
		{`Get "https://h?size=5\" S": EOF`, `Get "https://h?…": EOF`},
		{`unknown operator in a?b=c`, `unknown operator in a?b=c`},
		{`SET t.a=?,t.b=?`, `SET t.a=?,t.b=?`},
		{`is it https://h? or "https://h"? why?not; id=? AND a=?`, `is it https://h? or "https://h"? why?not; id=? AND a=?`},
		{`'https://h' is down. Is it running? Start it`, `'https://h' is down. Is it running? Start it`},
	} {
		if got := withoutQueries(test.text); got != test.want || withoutQueries(got) != got {
			t.Errorf("%s: got %s, and then %s; want %s", test.text, got, withoutQueries(got), test.want)
		}
	}
}

func TestWithoutQueries_stops_after_more_text_than_an_event_has(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a", maxSearched)
	if got := withoutQueries(long + " https://h?S failed"); !strings.HasSuffix(got, "https://h… [cut]") {
		t.Errorf("a long text ends with %q; want it cut before the query", strings.TrimPrefix(got, long))
	}
	if got, want := withoutQueries("https://h?"+long+" and https://h?S failed"), "https://h?… and https://h?… failed"; got != want {
		t.Errorf("after a long query: got %.100s; want %s", got, want)
	}
}

func TestMaskURLs_keeps_only_the_host_and_the_public_start_of_a_path(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ text, want string }{
		{`Post "https://hooks.test/services/T01/B02/S": EOF`, `Post "https://hooks.test/…": EOF`},
		{`Post "http://127.0.0.1:80/bot12:S/sendMessage": EOF`, `Post "http://127.0.0.1:80/…": EOF`},
		{`Post "https://h/api/webhooks/12/S?wait=S": EOF`, `Post "https://h/api/…?…": EOF`},
		{`Post "https://h/mytopic": EOF`, `Post "https://h/…": EOF`},
		{`Post "https://h/v1/api-S": EOF`, `Post "https://h/v1/…": EOF`},
		{`Post "https://h/v1/chat/completions": EOF`, `Post "https://h/v1/chat/completions": EOF`},
		{`Post "hooks.test/S": unsupported protocol scheme ""`, `Post "hooks.test/…": unsupported protocol scheme ""`},
		{`Post "https:///services/S": http: no Host in request URL`, `Post "https:///…": http: no Host in request URL`},
		{`parse "://hooks.test/S": missing protocol scheme`, `parse "://hooks.test/…": missing protocol scheme`},
		{`Post "htps://h/S": unsupported protocol scheme`, `Post "htps://h/…": unsupported protocol scheme`},
		{`Get "https://S:***@h/": EOF`, `Get "https://…@h/": EOF`},
		{`tool: "Get \"https://h/S\": EOF"`, `tool: "Get \"https://h/…\": EOF"`},
		{`{"url":"https:\/\/h\/S\/S","error":"gone"}`, `{"url":"https:\/\/h/…","error":"gone"}`},
		{`WSS://[::1]:1/S, (https://h#S) and 'https://h/o'S': gone`, `WSS://[::1]:1/…, (https://h/…) and 'https://h/…': gone`},
		{`postgres://u:S/S@h and slack://hook/S`, `postgres://…@h and slack://hook/…`},
		{`https://h:8443/S@S/S`, `https://h:8443/…`},
		{`POST hooks.test/S: 404`, `POST hooks.test/…: 404`},
		{`parse "https://h/a S/S": invalid`, `parse "https://h/…": invalid`},
		{`open /etc/hosts, file:///etc/hosts, github.com/a/b.F`, `open /etc/hosts, file:///etc/hosts, github.com/a/b.F`},
	} {
		if got := MaskURLs(test.text); got != test.want || MaskURLs(got) != got {
			t.Errorf("%s: got %s, and then %s; want %s", test.text, got, MaskURLs(got), test.want)
		}
	}
}
