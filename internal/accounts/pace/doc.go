// Package pace finds the request rate that an API accepts, from its rejections alone. It does no I/O and reads no clock.
//
// A single rejection delays only its own request, and package accounts handles that. A [Controller] pauses or slows all
// requests of an account, so it acts only after several rejections. A success can take minutes while a rejection comes
// back immediately, so a request counts as accepted until it fails. Requests are numbered in the order in which they
// are allowed to start.
//
// # Pauses
//
// Ten rejections in a row pause the account, or three with a Retry-After of over a second. Without a Retry-After,
// consecutive pauses last 0.1, 0.2, 0.4 s and so on, up to 10 s. After a pause, requests start 0.2 s apart until one
// is accepted. controller.go has these rules.
//
// # The rate
//
// An account's request rate is unlimited until over half of its requests are rejected. From then on, throttle.go counts
// requests in measurement periods, called rounds. A round lasts about a second, or 7 requests if that takes longer:
//
//	few rejections   The rate rises, by more after each such round.
//	too many         The next round is a test, which sends a little less than was accepted.
//	after a test     The test stayed below the limit, so its rejections are sporadic (random) errors. The new
//	                 rate allows for that share of errors, and later rounds may have as many.
//
// For example, an API accepts 16 requests a second, and the rate has risen to 40:
//
//	round  rate  sent  rejected  conclusion
//	1      40    40    24        Over 20 % were rejected. Test 16 - 1.5 = 14.5.
//	2      14.5  15    0         There are no sporadic errors. Continue 20 % above the accepted 16.
//	3      19.2  19    3         At most 20 % were rejected. Add 10 %.
//	4      21.1  21    4         The same. Add 20 %.
//	5      25.3  25    9         Too many. Test 14.5 again.
//
// So the limit stays in use, at the price of about one rejection in five requests. Now suppose that the API has no
// limit, and fails 60 % of all requests at random. Round 1 looks the same, but 9 of the 15 requests of the test are
// rejected. Then 16 successes need 16 / 0.4 = 40 requests, and the rate becomes 64. The slowdown has lasted for one
// round. TestExample_of_the_package_comment checks these numbers.
//
// The account becomes unlimited again after 15 s in which it has sent nothing, or less than a third of the allowed
// rate.
//
// The constants were tuned with the simulations of package accounts, whose comment says what to run after a change.
//
// This package is not for limits that headers report. Package accounts tracks those limits.
package pace
