package redistest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
)

// DialInDatabase returns a dialer that selects a database on each connection, as a proxy may. The client does not know
// of that. The server must allow SELECT without a login.
func DialInDatabase(number int) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		_, err = fmt.Fprintf(conn, "SELECT %d\r\n", number)
		if err == nil {
			_, err = io.ReadFull(conn, make([]byte, len("+OK\r\n")))
		}
		if err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	}
}
