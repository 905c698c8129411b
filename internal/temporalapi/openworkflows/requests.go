package openworkflows

import (
	"context"
	"time"

	"go.temporal.io/api/serviceerror"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

const (
	// pageSize is the most entries that Temporal returns by default.
	pageSize = 1000
	// pageEvery leaves most of Temporal's default of 10 visibility requests a second to others.
	pageEvery = 500 * time.Millisecond

	requestTimeout = 30 * time.Second
	// maxTries is how often a request is sent before its sweep fails. The delays double from 0.1 s to 6.4 s.
	maxTries = 8
)

// ask sends a request to Temporal, and retries it after a transient error.
func ask[Request, Reply any](
	ctx context.Context, send func(context.Context, Request, ...grpc.CallOption) (Reply, error), request Request,
) (reply Reply, err error) {
	for try := 1; ; try++ {
		sending, cancel := context.WithTimeout(ctx, requestTimeout)
		reply, err = send(sending, request)
		cancel()
		code := codeOf(err)
		isTransient := code == codes.Unavailable || code == codes.ResourceExhausted || code == codes.DeadlineExceeded
		if !isTransient || try == maxTries || !backoff.Sleep(ctx, backoff.Jitter(50*time.Millisecond<<try)) {
			return reply, err
		}
	}
}

func codeOf(err error) codes.Code { return serviceerror.ToStatus(err).Code() }

// newPacer returns the pacer for the pages of one sweep. With a short TTL it is faster, so that a sweep ends in time.
func (t turn) newPacer() *rate.Limiter {
	return rate.NewLimiter(rate.Every(min(pageEvery, t.interval/64)), 1)
}

// eachPage calls visit with the token of each page, until it returns no further token, or an error.
func eachPage(ctx context.Context, pacer *rate.Limiter, visit func(token []byte) (next []byte, _ error)) (err error) {
	for token := []byte(nil); ; {
		if err := pacer.Wait(ctx); err != nil {
			return err
		}
		if token, err = visit(token); err != nil || len(token) == 0 {
			return err
		}
	}
}
