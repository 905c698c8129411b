// Package apirequest reads from an HTTP request what determines its account and its cost: the credential, the model, and
// the amount of text. It knows how providers' requests look, as package limitheader knows their responses.
//
// Not for: validating or changing a request.
package apirequest
