// Package limitheader parses the rate-limit headers of an HTTP response. It does no I/O and keeps no state.
//
// The parser has no list of services, and applies the same rules to all. It splits a header's name into words
// (name.go):
//
//	anthropic-ratelimit-input-tokens-remaining: 29000
//	service   marker    unit         field
//
//	x-ratelimit-limit-req-10-second: 60
//	  marker    field unit window
//
// Headers that differ only in their field describe one [ReportedLimit] (reading.go). A limit without a remaining count
// is ignored, and so is one with an unknown unit, such as points or images. The IETF's headers have their own syntax
// (ietf.go).
//
// A reset can be seconds, a duration, a date or a Unix time.
//
// To support another provider, add its headers as a row to the table in services_test.go. If the row fails, extend the
// word lists in name.go. Then add the provider to the comment of temporalredis.Transport.
//
// This package does not decide how a limit refills, because that takes several responses. Package accounts does that.
package limitheader
