package accounts

import "github.com/compozy/temporal-redis/internal/accounts/limitheader"

// These constants name what a rate limit can count. Each is also an index into the array type cost, whose length is
// units.
const (
	requests = limitheader.Requests
	input    = limitheader.Input
	// A request's estimated cost for output is always 0, because max_tokens is usually far more than the request uses.
	output = limitheader.Output
	// The estimate for inputAndOutput is the request's input tokens plus its max_tokens.
	inputAndOutput = limitheader.InputAndOutput
	units          = inputAndOutput + 1
)

// cost is what requests use of an account's limits: a number of requests, and a number of tokens of each kind.
type cost [units]float64

func (c cost) plus(other cost, times float64) cost {
	for u := range c {
		c[u] += other[u] * times
	}
	return c
}

// since returns how much the running total c has grown from an earlier value. No unit of the result is negative.
func (c cost) since(earlier cost) cost {
	for u := range c {
		c[u] = max(c[u]-earlier[u], 0)
	}
	return c
}
