package accounts

import (
	"strings"
	"testing"
)

func TestCredential_is_recognized_by_its_name_unless_a_listed_one_is_present(t *testing.T) {
	t.Parallel()
	splits := func(name string, headers ...string) bool {
		account := func(value string) key {
			url, all := "https://example.com/", append([]string{name + ": " + value}, headers...)
			if strings.HasPrefix(name, "?") {
				url, all = url+name+"="+value, headers
			}
			k, _ := describePost(url, "", all...)
			return k
		}
		return account("one") != account("another")
	}
	for name := range strings.FieldsSeq(`Apikey X-Acme-Server-Token X-RapidAPI-Key Xi-Api-Key X-Authorization X-Client-Secret
		X-Search-Api-Key ?api_key ?apiKey ?access_token ?page_access_token ?token ?appid ?hapikey ?subscription-key ?auth
		X-Acme-Key ?Key ?appKey ?access_key ?user_key ?serviceKey ?acme_token ?client_secret`) {
		if !splits(name) || splits(name, "Authorization: Bearer listed") {
			t.Errorf("%s: want an account for each value, but only without a listed credential", name)
		}
	}
	for name := range strings.FieldsSeq(`Idempotency-Key X-CSRFToken X-XSRF-TOKEN X-Request-Id X-Signature Sec-WebSocket-Key X-Page-Token
		?pageToken ?pagetoken ?next_page_token ?NextToken ?continuation-token ?syncToken ?$skiptoken ?sort_key ?sortKey ?startkey
		?keyword ?max_tokens ?author ?authenticity_token ?ClientToken ?clientToken X-Amzn-Client-Token ?ClientRequestToken
		?documentKey X-Document-Key ?document_token ?spaceKey ?product_key ?invoiceKey ?s3Key ?capital_key ?tempauth ?tempAuth`) {
		if splits(name) {
			t.Errorf("%s splits an account", name)
		}
	}
}
