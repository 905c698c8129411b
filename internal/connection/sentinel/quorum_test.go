package sentinel

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/server"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func TestQuorums_count_the_votes_that_a_failover_has_and_needs(t *testing.T) {
	t.Parallel()
	const up = "sentinel"
	for name, test := range map[string]struct {
		configured      string   // "": the command is denied
		others          []string // their flags
		reached, needed int
	}{
		"a quorum below the majority": {configured: "1", others: []string{up, up, up}, reached: 4, needed: 3},
		"a quorum above the majority": {configured: "3", others: []string{up, up}, reached: 3, needed: 3},
		"one is down":                 {configured: "2", others: []string{up, "s_down,sentinel"}, reached: 2, needed: 2},
		"one is disconnected":         {configured: "2", others: []string{"sentinel,disconnected", up}, reached: 2, needed: 2},
		"a denial":                    {},
	} {
		s := mini.Start(t)
		testinfra.Must(t, s.Server().Register("SENTINEL", func(peer *server.Peer, _ string, args []string) {
			switch {
			case test.configured == "":
				peer.WriteError("NOPERM this user has no permissions to run the 'sentinel|master' command")
			case args[0] == "master":
				peer.WriteStrings([]string{"quorum", test.configured})
			default:
				peer.WriteLen(len(test.others))
				for _, flags := range test.others {
					peer.WriteStrings([]string{"flags", flags})
				}
			}
		}))
		m := &Master{options: Options{Name: "main", Addrs: []string{s.Addr()}, Dial: dialWithoutTimeouts}}
		got := m.Quorums(t.Context())[0]
		if got.Sentinel != s.Addr() || got.Reached != test.reached || got.Needed != test.needed || (got.Err != nil) != (test.configured == "") {
			t.Errorf("%s: got %+v; want %d of %d", name, got, test.reached, test.needed)
		}
	}
}

// dialWithoutTimeouts is for a busy machine, on which a reply may take longer than AskTimeout.
func dialWithoutTimeouts(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(context.WithoutCancel(ctx), network, addr)
	return withoutDeadlines{conn}, err
}

type withoutDeadlines struct{ net.Conn }

func (withoutDeadlines) SetReadDeadline(time.Time) error  { return nil }
func (withoutDeadlines) SetWriteDeadline(time.Time) error { return nil }
