package notifier

import (
	"bufio"
	"context"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// distantRedis is a healthy Redis for synctest. Each read takes one round trip, and each log starts with one entry.
type distantRedis struct {
	roundTrip atomic.Int64
	appended  sync.Map // has the seq keys of the logs with a second entry
	replies   chan string
}

var distantEntries = []string{`{"kind":"status","status":"RUNNING"}`, `{"kind":"status","status":"SUCCESS"}`}

func (d *distantRedis) read(_ context.Context, cmds []redis.Cmder, _ redis.ProcessPipelineHook) error {
	if len(cmds) == 0 || cmds[0].Name() != "multi" {
		return nil
	}
	<-time.After(time.Duration(d.roundTrip.Load()))
	entries := distantEntries[:1]
	if _, ok := d.appended.Load(cmds[2].Args()[1]); ok {
		entries = distantEntries
	}
	cmds[1].(*redis.StringCmd).SetVal("0-epoch")
	cmds[2].(*redis.StringCmd).SetVal(strconv.Itoa(len(entries)))
	cmds[3].(*redis.StringSliceCmd).SetVal(entries)
	return nil
}

func (d *distantRedis) append(k keys.Events) {
	d.appended.Store(k.Seq, true)
	d.replies <- "*3\r\n+message\r\n+" + k.Channel + "\r\n+" + `{"id":2,` + distantEntries[1][1:] + "\r\n"
}

// dial returns the pub/sub connection.
func (d *distantRedis) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		for reply := range d.replies {
			_, _ = far.Write([]byte(reply))
		}
	}()
	go func() {
		defer close(d.replies)
		for lines := bufio.NewScanner(far); lines.Scan(); {
			switch lines.Text() {
			case "hello":
				d.replies <- "-ERR unknown command\r\n"
			case "ping":
				d.replies <- "+PONG\r\n"
			case "subscribe":
				lines.Scan() // the length of the channel
				lines.Scan()
				d.replies <- "*3\r\n+subscribe\r\n+" + lines.Text() + "\r\n:1\r\n"
			}
		}
	}()
	return near, nil
}

// subscribe returns a hub with subscriptions to the ids "0", "1" and so on, which have received their first event.
func (d *distantRedis) subscribe(t *testing.T, count int) (*Hub, []*Subscription) {
	t.Helper()
	d.replies = make(chan string, 1<<16)
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0", Dialer: d.dial, Protocol: 2, DisableIdentity: true})
	t.Cleanup(func() { _ = client.Close() })
	client.AddHook(redistest.OnPipeline(d.read))
	h := openHub(t, client, SubscriberOptions{})
	h.log.mark.isFinal.Store(true) // asking for the database would need a second connection
	all := make([]*Subscription, count)
	for i := range all {
		all[i] = mustSubscribe(t, h, strconv.Itoa(i))
		nextOf(t, all[i])
	}
	return h, all
}

// The periodic checks of quiet subscriptions must neither delay events nor look like an outage.
func TestHub_with_many_quiet_subscriptions_stays_connected_and_prompt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var server distantRedis
		h, all := server.subscribe(t, 2000)
		server.roundTrip.Store(int64(30 * time.Millisecond))
		<-time.After(10 * time.Second)

		outage, sent := h.Outage(), time.Now()
		for i := range 100 {
			server.append(eventKeys(t, strconv.Itoa(i)))
		}
		for i := range 100 {
			nextOf(t, all[i])
		}
		if delay := time.Since(sent); outage.Away || delay > 100*time.Millisecond {
			t.Errorf("the last of 100 events took %v, and the outage is %q; want under 100 ms, and none", delay, outage.Because)
		}
	})
}

// occupyReadSlots stands for the reads of other workflows. It leaves one slot free.
func occupyReadSlots(h *Hub) {
	for range maxReads - 1 {
		h.readSlotsOf("") <- struct{}{}
	}
}

func TestHub_finds_an_event_whose_message_was_lost(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		isBusy, reconnects bool
		within             time.Duration
	}{
		"idle":                    {within: 3 * time.Second},
		"busy":                    {isBusy: true, within: time.Hour},
		"busy, after a reconnect": {isBusy: true, reconnects: true, within: time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var server distantRedis
				h, all := server.subscribe(t, 5)
				synctest.Wait()
				if test.isBusy {
					occupyReadSlots(h)
				}
				for i, s := range all {
					server.appended.Store(eventKeys(t, strconv.Itoa(i)).Seq, true)
					if test.reconnects {
						s.reader.postState(nil)
					}
					select {
					case <-s.Events():
					case <-time.After(test.within):
						t.Fatalf("got no event within %v", test.within)
					}
				}
			})
		})
	}
}

// Only a periodic check can find that Redis has lost a log.
func TestHub_finds_a_lost_log_while_other_reads_keep_it_busy(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p, h := openPublisher(t, client, PublisherOptions{}), openHub(t, client, SubscriberOptions{CheckEvery: 10 * time.Millisecond})
	mustPublish(t, p, status("w", "", 0, StatusRunning))
	mustFlush(t, p)
	occupyReadSlots(h)
	s := mustSubscribe(t, h, "w")
	nextOf(t, s)
	<-time.After(100 * time.Millisecond) // outlasts the reads with which a subscription starts

	server.FlushAll()
	expect(t, receive(t, s, 1), []string{"gap " + GapRestarted})
}
