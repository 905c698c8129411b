package mini

import (
	"net"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestRestart_waits_until_the_port_is_free(t *testing.T) {
	t.Parallel()
	server := Start(t)
	address := server.Addr()
	server.Close()
	inChild, err := net.Listen("tcp", address)
	testinfra.Must(t, err)
	time.AfterFunc(50*time.Millisecond, func() { _ = inChild.Close() })

	Restart(t, server)
	if got := server.Addr(); got != address {
		t.Errorf("got the address %s; want %s", got, address)
	}
}
