package accounts

import (
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func describePost(address, body string, headers ...string) (key, cost) {
	r, _ := http.NewRequest(http.MethodPost, address, strings.NewReader(body))
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Set(name, value)
	}
	d := describe(r, "")
	return d.key, d.cost
}

func TestAccount_is_a_host_a_credential_and_a_model(t *testing.T) {
	t.Parallel()
	const url, body = "https://a.example.com/v1", `{"model":"m","prompt":""}`
	ids := map[string]bool{}
	for _, r := range [][]string{
		{url, body}, {"https://b.example.com/v1", body}, {url, `{"model":"other","prompt":""}`}, {url + "?key=SECRET", body},
		{url, body, "Authorization: Bearer SECRET"}, {url, body, "X-Api-Key: SECRET"}, {url, body, "Api-Key: SECRET"},
		{url, body, "X-Goog-Api-Key: SECRET"}, {url, body, "OpenAI-Project: SECRET"},
		{url, body, "PRIVATE-TOKEN: SECRET"}, {url, body, "X-Auth-Token: SECRET"}, {url, body, "X-Auth-Key: SECRET"},
		{url, body, "Ocp-Apim-Subscription-Key: SECRET"}, {url, body, "Stripe-Account: SECRET"}, {url, body, "X-Shopify-Access-Token: SECRET"},
		{url, body, `Authorization: OAuth oauth_consumer_key="app", oauth_token="SECRET"`},
		{url, body, `Authorization: OAuth oauth_consumer_key="app", oauth_token="other"`},
		{url + "/messages/count_tokens", body},
	} {
		k, _ := describePost(r[0], r[1], r[2:]...)
		if ids[k.id] || strings.Contains(k.String()+k.id, "SECRET") {
			t.Errorf("%v: got %+v; want an account of its own, without the secret", r, k)
		}
		ids[k.id] = true
	}

	const signed = "Authorization: AWS4-HMAC-SHA256 Credential=AKID/"
	first, _ := describePost(url+"/a?x=1", `{"text":"a","model":"m"}`, signed+"20261201/eu, Signature=1")
	second, _ := describePost(url+"/b?x=2", `{"text":"b","model":"m"}`, signed+"20261202/eu, Signature=2")
	if first != second {
		t.Errorf("got %+v and %+v; want one account", first, second)
	}
	const oauth1 = `Authorization: OAuth oauth_consumer_key="app", oauth_token="user", oauth_nonce=`
	first, _ = describePost(url, "", oauth1+`"1"`, "Idempotency-Key: 1")
	second, _ = describePost(url, "", oauth1+`"2"`, "Idempotency-Key: 2")
	if first != second {
		t.Errorf("OAuth 1: got %+v and %+v; want one account", first, second)
	}
}

func TestModel_is_in_the_path_or_in_the_body(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]string{
		"/v1/messages": "of_the_body_",
		"/openai/deployments/chat/chat/completions":                                        "chat",
		"/model/arn%3Aprofile%2Fx/invoke":                                                  "arn:profile/x",
		"/v1beta/models/gemini-x:generateContent":                                          "gemini-x",
		"/model/anthropic.claude-x-v1:0/invoke":                                            "anthropic.claude-x-v1:0",
		"/v1/projects/p/locations/l/publishers/anthropic/models/claude-x:streamRawPredict": "claude-x",
		"/models/chat/completions":                                                         "of_the_body_",
		"/repos/o/r/deployments/42/statuses":                                               "",
		"/repos/o/r/contents/app/models/user.rb":                                           "",
		"/cars/model/beetle/parts":                                                         "",
		"/v1/models/report:archive":                                                        "",
	} {
		if k, _ := describePost("https://example.com"+path, "{\"model\":\"of the body\x1b\"}"); k.model != want {
			t.Errorf("%s: got %q; want %q", path, k.model, want)
		}
	}
}

func TestEstimate_counts_text_but_not_base64(t *testing.T) {
	t.Parallel()
	text, base64 := strings.Repeat("the ", 100_000), strings.Repeat("QUJD", 100_000)
	for body, want := range map[string]float64{
		`{"messages":[{"text":"` + text + `"}]}`:                       100_000,
		`{"source":{"type":"text","data":"` + text + `"}}`:             100_000,
		`{"source":{"type":"base64","data":"` + base64 + `"}}`:         1600,
		`{"image_url":{"url":"data:image/png;base64,` + base64 + `"}}`: 1600,
		"--boundary\r\n" + base64:                                      0,
		`{"text":"never closed ` + text:                                100_000,
	} {
		if _, estimate := describePost("https://example.com", body); estimate[input] < want || estimate[input] > want+20 {
			t.Errorf("%.40s: got %v tokens; want %v", body, estimate[input], want)
		}
	}
}

// If workers of 0.7.0 and of this version shared a state, each would erase the fields that only the other knows.
func TestAccount_is_not_shared_with_workers_of_0_7_0(t *testing.T) {
	t.Parallel()
	if hash("host", "key", "model") == "95bad3dc1bcc934b73c5ddb2d8db7005" {
		t.Error("got the id that 0.7.0 uses")
	}
}

// In Azure's SDK, GetBody rewinds the caller's file and returns it. Such an upload works without the transport.
func TestUpload_whose_GetBody_returns_its_own_file_arrives_whole(t *testing.T) {
	inScene(t, func(s *scene) {
		const content = "the content of a file"
		path := filepath.Join(s.TempDir(), "upload")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			s.Fatal(err)
		}
		file, err := os.Open(path)
		if err != nil {
			s.Fatal(err)
		}
		r, _ := http.NewRequestWithContext(s.a.activity(s.Context(), normal), http.MethodPut, "https://api.example.com/blob", file)
		r.GetBody = func() (io.ReadCloser, error) {
			_, err := file.Seek(0, io.SeekStart)
			return file, err
		}
		s.want(r, 200)
		if got := s.arrivals()[0].body; got != content {
			s.Errorf("got the body %q; want %q", got, content)
		}
	})
}

// countedCopy is a body that decrements a count when it is closed.
type countedCopy struct {
	io.Reader
	open *int
}

func (c countedCopy) Close() error { *c.open--; return nil }

// A GetBody that opens its file anew each time must leave no file open.
func TestUpload_whose_GetBody_returns_copies_has_them_closed(t *testing.T) {
	t.Parallel()
	type withSlice struct { // Comparing two of these panics.
		io.Reader
		_ []byte
	}
	for name, newReader := range map[string]func() io.Reader{
		"comparable":     func() io.Reader { return strings.NewReader("{}") },
		"not comparable": func() io.Reader { return withSlice{Reader: http.NoBody} },
	} {
		r, open := request(t.Context(), "a", 1), 0
		r.GetBody = func() (io.ReadCloser, error) {
			open++
			return countedCopy{newReader(), &open}, nil
		}
		bodyOf(r)
		if open != 0 {
			t.Errorf("%s: %d copies are open; want none", name, open)
		}
	}
}

func TestHost_is_copied_because_the_caller_may_reuse_its_URL(t *testing.T) {
	t.Parallel()
	host, buffer := testinfra.ReusedString("one.example")
	account := describe(&http.Request{URL: &url.URL{Host: host}}, "").key
	hosts := unlimitedHosts{open: []*Registry{{}}}
	hosts.first(host)

	copy(buffer, "two")

	if account.host != "one.example" {
		t.Errorf("got the account's host %q; want one.example", account.host)
	}
	if hosts.first("one.example") != nil {
		t.Error("got a second warning of a request without the context of an activity; want one for each host")
	}
}
