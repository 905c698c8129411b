package sentinel

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Opinion is what the sentinels think of the master.
type Opinion int

// The opinions.
const (
	NoSentinel Opinion = iota // none answers
	Withheld                  // they answer, but this user may not ask for details
	Reachable                 // the master answers them
	Failing                   // it does not answer them either, or they are replacing it
)

// silentFor is for how long a master has not answered a sentinel's PING, if it fails. Sentinels send one a second.
const silentFor = 1500 * time.Millisecond

// Opinion asks a sentinel about the master, whose address it also returns. It explains a failed check.
func (m *Master) Opinion(ctx context.Context) (opinion Opinion, addr string) {
	m.mu.Lock()
	addr = m.addr
	sentinels := slices.Clone(m.sentinels)
	i := slices.IndexFunc(sentinels, func(s *sentinel) bool { return s.named != "" })
	m.mu.Unlock()
	if i < 0 || addr == "" {
		return NoSentinel, addr
	}

	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	details := redis.NewMapStringStringCmd(ctx, "sentinel", "master", m.options.Name)
	if err := sentinels[i].client.Process(ctx, details); err != nil {
		return Withheld, addr
	}
	hasFlags := strings.Contains(details.Val()["flags"], ",") // besides "master": disconnected, s_down, failover_in_progress...
	lastReply, _ := strconv.ParseInt(details.Val()["last-ok-ping-reply"], 10, 64)
	if hasFlags || lastReply > silentFor.Milliseconds() {
		return Failing, addr
	}
	return Reachable, addr
}
