package accounts

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// trial is one run of a scenario in virtual time. It also plays the scenario's API.
type trial struct {
	scenario
	start time.Time

	mu     sync.Mutex
	score  score
	used   float64   // used is the used part of the API's bucket or window.
	usedAt float64   // usedAt is the time at which used was last updated.
	ends   []float64 // ends has the times at which the requests in flight end.
}

// score counts the calls that were completed in time, and the requests that were sent, were over the limit, or timed
// out.
type score struct{ completed, sent, overLimit, cutOff float64 }

// compare runs a scenario twice: with the transport, and with a plain client.
func (s scenario) compare(t *testing.T) (got, control score) {
	synctest.Test(t, func(t *testing.T) { got = s.run(t, true) })
	synctest.Test(t, func(t *testing.T) { control = s.run(t, false) })
	return got, control
}

func (s scenario) run(t *testing.T, hasTransport bool) score {
	tr := &trial{scenario: s, start: time.Now()}
	client := &http.Client{Transport: distant(tr), Timeout: durationOf(s.traffic.timeout)}
	workers := []context.Context{t.Context()}
	if hasTransport {
		client.Transport = Transport{Base: client.Transport}
		redis := slowStore{newMemoryStore(), tr.redisDelay}
		workers = nil
		for range s.traffic.processes {
			workers = append(workers, newProcess(t, redis).activity(t.Context(), normal))
		}
	}
	var callers sync.WaitGroup
	for i := range s.traffic.callers {
		callers.Go(func() {
			for n, due := range s.callsOf(i) {
				luck := dice{rand.New(rand.NewPCG(s.seed, uint64(1+i)<<32+uint64(n)))}
				tr.call(context.WithValue(workers[i%len(workers)], luckKey{}, luck), client, due)
			}
		})
	}
	callers.Wait()
	return tr.score
}

// luckKey is the context key of a call's random numbers. With them, a call gets the same sporadic errors and latencies
// with the transport as with the plain client.
type luckKey struct{}

func (tr *trial) now() float64 { return time.Since(tr.start).Seconds() }

// call makes one call, and retries it as Temporal retries an activity: after a second, and then twice as long each
// time.
func (tr *trial) call(ctx context.Context, client *http.Client, due period) {
	if tr.now() >= due.to {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(durationOf(due.to-tr.now()), cancel).Stop()
	sleep(ctx, due.from-tr.now())
	for retry := 1.0; ctx.Err() == nil; retry = min(2*retry, tr.traffic.longestRetry) {
		r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "https://api.example.com/", nil)
		response, err := client.Do(r)
		if err == nil {
			_ = response.Body.Close()
		}
		if err == nil && response.StatusCode == http.StatusOK {
			tr.count(&tr.score.completed)
			return
		}
		sleep(ctx, retry*(1-0.2*rand.Float64()))
	}
}

// sleep waits for a time, and returns false if ctx is done first.
func sleep(ctx context.Context, seconds float64) bool {
	select {
	case <-time.After(durationOf(seconds)):
		return true
	case <-ctx.Done():
		return false
	}
}

func (tr *trial) count(n *float64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	*n++
}

func (tr *trial) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, h := r.Context(), http.Header{}
	code, latency := tr.decide(ctx.Value(luckKey{}).(dice), h)
	if code == networkError {
		return nil, errors.New("connection reset")
	}
	if !sleep(ctx, latency) {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			tr.count(&tr.score.cutOff)
		}
		return nil, ctx.Err()
	}
	return &http.Response{StatusCode: code, Header: h, Body: http.NoBody}, nil
}

func (tr *trial) decide(luck dice, h http.Header) (code int, latency float64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.score.sent++
	switch statuses := tr.trouble.outageStatuses; {
	case tr.trouble.outage.has(tr.now()):
		return statuses[int(tr.score.sent)%len(statuses)], 0
	case !tr.admits(h):
		tr.score.overLimit++
		return tr.quota.status, 0
	case luck.Float64() < tr.trouble.sporadic:
		return oneOf(luck, tr.trouble.sporadicStatuses...), 0
	}
	latency = tr.traffic.latency * (0.5 + luck.Float64())
	if tr.quota.kind == concurrencyQuota {
		tr.ends = append(tr.ends, tr.now()+latency)
	}
	return http.StatusOK, latency
}

// admits charges a request to the API's quota if the request fits, and writes the rate-limit headers. The caller holds
// the mutex.
func (tr *trial) admits(h http.Header) bool {
	q, now := tr.quota, tr.now()
	if q.factor > 0 && now >= q.changesAt {
		q.size = math.Ceil(q.size * q.factor)
	}
	var untilRoom, untilFull float64
	switch q.kind {
	case bucketQuota:
		rate := q.size / q.length
		tr.used = min(max(tr.used-(now-tr.usedAt)*rate, 0), q.size)
		untilRoom, untilFull = (tr.used+1-q.size)/rate, min(tr.used+1, q.size)/rate
	case windowQuota:
		began := now - math.Mod(now, q.length)
		if tr.usedAt < began {
			tr.used = 0
		}
		untilFull = began + q.length - now
		untilRoom = untilFull
	case concurrencyQuota:
		tr.ends = slices.DeleteFunc(tr.ends, func(end float64) bool { return end <= now })
		tr.used, untilRoom = float64(len(tr.ends)), 1
	default:
		return true
	}
	tr.usedAt = now
	fits := tr.used+1 <= q.size
	if fits {
		tr.used++
	}
	if q.hasHeaders {
		withReset(wholeSeconds)(h, int(q.size), int(max(q.size-tr.used, 0)), untilFull, fits)
	}
	if q.hasRetryAfter {
		onlyRetryAfter(h, 0, 0, untilRoom, fits)
	}
	return fits
}

func (tr *trial) redisDelay() float64 {
	if !tr.trouble.slowRedis.has(tr.now()) {
		return 0
	}
	return tr.trouble.redisDelay * rand.Float64()
}

// slowStore simulates a slow Redis. It executes each operation immediately, but delays the reply by some seconds.
type slowStore struct {
	store store
	delay func() float64
}

func (s slowStore) take(ctx context.Context, k key, process string, h head) (bool, snapshot, error) {
	isGranted, reply, err := s.store.take(ctx, k, process, h)
	return s.late(ctx, isGranted, reply, err)
}

func (s slowStore) swap(ctx context.Context, k key, next state) (bool, snapshot, error) {
	isSwapped, reply, err := s.store.swap(ctx, k, next)
	return s.late(ctx, isSwapped, reply, err)
}

func (s slowStore) retry(ctx context.Context, k key, process string, all retrying) (snapshot, error) {
	reply, err := s.store.retry(ctx, k, process, all)
	_, reply, err = s.late(ctx, true, reply, err)
	return reply, err
}

func (s slowStore) late(ctx context.Context, isDone bool, reply snapshot, err error) (bool, snapshot, error) {
	if delay := s.delay(); delay > 0 && !sleep(ctx, delay) {
		return false, snapshot{}, rediserr.ErrUnavailable
	}
	reply.at = time.Now()
	return isDone, reply, err
}
