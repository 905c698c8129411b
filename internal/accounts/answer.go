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

// answer is what the transport reads from a response.
type answer struct {
	status   int       // 0 for a network error
	arrived  time.Time // on this machine's clock
	reported []limitheader.ReportedLimit
	limit    string // the name of the limit, if the service has several
	// isUsedUp means that a remaining count is 0. reported lacks that count if it gives no rate.
	isUsedUp bool
	// isCached means that the headers are those of an earlier moment, so that there are no reported limits.
	isCached bool
	// limitsParallel means that a gateway limits the parallel requests of the account.
	limitsParallel bool

	// The rest is about rejections.
	isRejection     bool
	retryAfter      time.Duration // 0 if it names no time
	forbidsRetry    bool
	namesOtherCause bool   // than the limit on parallel requests
	code            string // for an account without credit
}

// statusOverloaded is Anthropic's.
const statusOverloaded = 529

// rejections are the statuses that a rejection can have.
var rejections = []int{http.StatusForbidden, http.StatusTooManyRequests, http.StatusServiceUnavailable, statusOverloaded}

// readAnswer reads a response that has just arrived. It keeps the body of a rejection, and leaves others alone.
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
	if a.status == http.StatusForbidden && !a.isUsedUp && h.Get("Retry-After") == "" { // a lack of rights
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

// isFreshSuccess reports whether the provider itself has just served the request.
func (a answer) isFreshSuccess() bool { return a.status/100 == 2 && !a.isCached }

// mayHaveBeenExecuted reports whether a rejection can come after the work, as a gateway's does.
func (a answer) mayHaveBeenExecuted() bool { return a.status == http.StatusServiceUnavailable }

// problem is the error in the body of a rejection, as OpenAI, Anthropic and Google write it. Nothing of it leaves the
// package but one of the constants in creditCodes.
type problem struct {
	Type, Code, Message any
	Details             json.RawMessage
}

// detail is Anthropic's details, or an element of Google's.
type detail struct {
	ErrorCode  string `json:"error_code"`
	RetryDelay string
	Violations []struct{ QuotaID string }
}

// readProblem returns as much as the body has of that form. A stream has its error in an array.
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
	_ = json.Unmarshal(p.Details, &all) // the same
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
	"project_spend_limit_exceeded", "api_key_spend_limit_exceeded", "insufficient_quota", // all of these are OpenAI's
	"enforced_spend_limit_reached", // Anthropic
	"budget_exceeded",              // LiteLLM
}

// dailyQuota is a part of the ids of Gemini's quotas for a day.
const dailyQuota = "PerDay"

// lackOfCredit returns the provider's code for it, or "".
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

// isOfNarrowBudget reports whether LiteLLM has rejected a request for the budget of one end user or one tag. Other
// requests with the same key still succeed, so the account must not pause. Only the message shows whose budget it is.
func (p problem) isOfNarrowBudget() bool {
	message, _ := p.Message.(string)
	return strings.Contains(message, "End User") || strings.Contains(message, " Tag=")
}

// mayBeOfParallelLimit reports whether the limit on parallel requests explains a rejection. A gateway then asks for
// a wait of a minute, although there is room as soon as any request ends. So other requests must continue.
func (a answer) mayBeOfParallelLimit() bool {
	return a.limitsParallel && a.retryAfter > 0 && !a.namesOtherCause
}

// isOfProvider reports whether a rejection that no reported limit explains is about the provider, so that a lower rate would not
// help. A 503 without reported limits may come from a limiter.
func (a answer) isOfProvider() bool {
	return a.status == statusOverloaded || (a.status == http.StatusServiceUnavailable && len(a.reported) > 0)
}
