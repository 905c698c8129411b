package sentinel

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// After an ordinary close, the kernel would keep sending a request, which could then arrive after its retry.
func TestAbort_resets_the_connection(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testinfra.Must(t, err)
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	testinfra.Must(t, err)
	server, err := listener.Accept()
	testinfra.Must(t, err)
	defer server.Close()
	testinfra.Must(t, server.SetReadDeadline(time.Now().Add(30*time.Second)))

	(&conn{Conn: client}).abort(errors.New("the master has changed"))
	if _, err := server.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the server got %v; want a reset", err)
	}
}
