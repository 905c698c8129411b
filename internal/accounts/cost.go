package accounts

import "github.com/compozy/temporal-redis/internal/accounts/limitheader"

// The units of a cost.
const (
	requests       = limitheader.Requests
	input          = limitheader.Input
	output         = limitheader.Output         // never estimated, since max_tokens is usually far too high
	inputAndOutput = limitheader.InputAndOutput // estimated with the most output that the request allows
	units          = inputAndOutput + 1
)

// cost is an amount of each unit.
type cost [units]float64

func (c cost) plus(other cost, times float64) cost {
	for u := range c {
		c[u] += other[u] * times
	}
	return c
}

// since returns how much a sum has grown.
func (c cost) since(earlier cost) cost {
	for u := range c {
		c[u] = max(c[u]-earlier[u], 0)
	}
	return c
}
