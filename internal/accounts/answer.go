package accounts

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
)

// answer holds the parts of an HTTP response that matter for rate limiting: its status, the limits in its headers, and
// the details of a rejection.
type answer struct {
	// status is the HTTP status, or 0 after a network error.
	status int
	// arrived is the time of the response on this machine's clock.
	arrived  time.Time
	reported []limitheader.ReportedLimit
	// limit is the name of the quota that the response is about, if the service has several quotas.
	limit string
	// isUsedUp means that a header reports a remaining count of 0. It is set even if the field reported omits the
	// header, as it does when the response gives neither a limit nor a reset.
	isUsedUp bool
	// isCached means that a cache has served the response. Its rate-limit headers are then outdated, so the field
	// reported is left empty.
	isCached bool
	// limitsParallel means that a gateway limits how many requests of the account may run in parallel.
	limitsParallel bool

	// The remaining fields are set only for a rejection.
	isRejection     bool
	retryAfter      time.Duration // retryAfter is the wait that the provider asks for, or 0.
	forbidsRetry    bool
	namesOtherCause bool   // The rejection names a cause other than the limit on parallel requests.
	code            string // code is the provider's error code if the account is out of credit.
}

// statusOverloaded is the HTTP status with which Anthropic reports that it is overloaded.
const statusOverloaded = 529

// rejections are the HTTP statuses with which providers reject a request that may succeed later.
var rejections = []int{http.StatusForbidden, http.StatusTooManyRequests, http.StatusServiceUnavailable, statusOverloaded}

// readAnswer reads the status and the rate-limit headers of a response that has just arrived. If the response is a
// rejection, readAnswer also reads the body, and leaves a copy for the caller. Other bodies are not touched.
func readAnswer(response *http.Response) answer {
	a := answer{status: response.StatusCode, arrived: time.Now()}
	h := limitheader.Parse(response.Header, a.arrived)
	a.reported, a.limit = h.Limits()
	for i, l := range a.reported {
		if l.Policy != "" {
			a.reported[i].Name += " (" + shownName(l.Policy) + ")"
		}
	}
	a.limitsParallel = h.LimitsParallelRequests()
	a.isCached = h.IsCached()
	if a.isCached {
		a.reported = nil
	}
	a.isUsedUp = slices.ContainsFunc(a.reported, func(l limitheader.ReportedLimit) bool { return l.Remaining < 1 })
	a.reported = slices.DeleteFunc(a.reported, limitheader.ReportedLimit.GivesNoRate)
	if !slices.Contains(rejections, a.status) {
		return a
	}
	if a.status == http.StatusForbidden && !a.isUsedUp && h.Get("Retry-After") == "" {
		// A 403 that shows no sign of a rate limit is an ordinary permission error.
		return a
	}
	p := readProblem(keep(response))
	a.isRejection, a.forbidsRetry = true, h.ForbidsRetry()
	a.namesOtherCause = h.NamesOtherCause()
	a.retryAfter, a.code = cmp.Or(h.RetryAfter(), p.retryDelay()), p.lackOfCredit()
	return a
}

// isServerError reports whether the server or the network has failed.
func (a answer) isServerError() bool {
	return a.status == 0 || a.status >= http.StatusInternalServerError
}

// isFreshSuccess reports whether the response is a 2xx that comes from the provider, and not from a cache.
func (a answer) isFreshSuccess() bool { return a.status/100 == 2 && !a.isCached }

// mayHaveBeenExecuted reports whether the provider may have executed the request despite the rejection. A gateway can
// send a 503 after the work is done.
func (a answer) mayHaveBeenExecuted() bool { return a.status == http.StatusServiceUnavailable }

// problem is the JSON error in the body of a rejection, in the form that OpenAI, Anthropic, Google and LiteLLM use. The
// body may quote a prompt, so its text is never stored or shown, except for the fixed strings in creditCodes and
// dailyQuota.
type problem struct {
	Type, Code, Message any
	Details             json.RawMessage
}

// detail is an entry in the field "details" of an error. Anthropic sends one such object, and Google a list of them.
type detail struct {
	ErrorCode  string `json:"error_code"`
	RetryDelay string
	Violations []struct{ QuotaID string }
}

// readProblem parses the body of a rejection. Fields that are missing or malformed stay empty. A leading bracket is
// skipped, because a streaming endpoint wraps its error in an array.
func readProblem(body []byte) problem {
	var envelope struct{ Error problem }
	_ = json.NewDecoder(bytes.NewReader(bytes.TrimLeft(body, "[ \r\n"))).Decode(&envelope)
	return envelope.Error
}

func (p problem) details() (all []detail) {
	var one detail
	if json.Unmarshal(p.Details, &one) == nil {
		return []detail{one}
	}
	_ = json.Unmarshal(p.Details, &all) // Details of an unknown form count as missing.
	return all
}

func (p problem) retryDelay() time.Duration {
	for _, d := range p.details() {
		if delay, err := time.ParseDuration(d.RetryDelay); err == nil && delay > 0 {
			return durationOf(delay.Seconds())
		}
	}
	return 0
}

// creditCodes are the error codes which mean that somebody has to pay, or to raise a spending limit.
var creditCodes = []string{
	"credit_balance_exhausted", "organization_usage_limit_exceeded", "organization_spend_limit_exceeded",
	"project_spend_limit_exceeded", "api_key_spend_limit_exceeded", "insufficient_quota", // These six codes are OpenAI's.
	"enforced_spend_limit_reached", // This code is Anthropic's.
	"budget_exceeded",              // This code is LiteLLM's.
}

// dailyQuota appears in the id of each Gemini quota that applies to a whole day.
const dailyQuota = "PerDay"

// lackOfCredit returns the provider's error code if the account is out of credit or daily quota, and otherwise "".
func (p problem) lackOfCredit() string {
	if p.isOfNarrowBudget() {
		return ""
	}
	codes := []any{p.Code, p.Type}
	for _, d := range p.details() {
		codes = append(codes, d.ErrorCode)
		for _, violation := range d.Violations {
			if strings.Contains(violation.QuotaID, dailyQuota) {
				return dailyQuota
			}
		}
	}
	for _, code := range codes {
		if text, _ := code.(string); slices.Contains(creditCodes, text) {
			return text
		}
	}
	return ""
}

// isOfNarrowBudget reports whether LiteLLM has rejected a request because the budget of one end user or one tag is used
// up, or because this request would cost too much. Other requests with the same key still succeed, so the account must
// not pause. Only the error's message shows that.
func (p problem) isOfNarrowBudget() bool {
	message, _ := p.Message.(string)
	return slices.ContainsFunc([]string{"End User", "EndUser=", " Tag=", "Estimated request cost"}, func(mark string) bool {
		return strings.Contains(message, mark)
	})
}

// mayBeOfParallelLimit reports whether a gateway's limit on parallel requests may have caused the rejection. The
// gateway then asks for a wait of a minute, although it has room as soon as any request ends. So such a rejection must
// not stop the account's other requests.
func (a answer) mayBeOfParallelLimit() bool {
	return a.limitsParallel && a.retryAfter > 0 && !a.namesOtherCause
}

// isOfProvider reports whether the rejection means that the provider itself is overloaded, so that a lower request rate
// would not help. A 503 counts only if its headers report limits. Without such headers, a rate limiter may have sent
// the 503.
func (a answer) isOfProvider() bool {
	return a.status == statusOverloaded || (a.status == http.StatusServiceUnavailable && len(a.reported) > 0)
}
