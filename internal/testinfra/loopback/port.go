// Package loopback reserves ports of 127.0.0.1 for the servers of tests, so that a stopped server
// can start again on its port. Serve runs a small server inside a test.
package loopback

import (
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"syscall"
)

// The range is above the ports of the services that this project uses, and below those that Linux
// (from 32768) and macOS (from 49152) use for outgoing connections. That also applies to
// port+10000, the bus port of a Redis Cluster node.
const (
	firstPort = 12000
	portCount = 10000
)

var (
	mu sync.Mutex // guards the two below
	// reserved has, for each reserved TCP port, an open UDP socket on the same port number. The socket works like a
	// lock file: only one process can bind it, and the kernel closes it when the process exits or is killed.
	reserved  = map[int]net.PacketConn{}
	preferred []int // Port tries these before random ones
)

// Prefer makes Port try a block of n ports first. The seed chooses the block.
func Prefer(seed, n int) {
	mu.Lock()
	defer mu.Unlock()
	block := seed % (portCount / n)
	for i := range n {
		preferred = append(preferred, firstPort+block*n+i)
	}
}

// Port reserves a TCP port on which nothing listens. No other call returns it, here or in another
// process, until Release or the end of this process.
func Port() (int, error) {
	mu.Lock()
	defer mu.Unlock()
	for range 200 {
		port := firstPort + rand.IntN(portCount)
		if len(preferred) > 0 {
			port, preferred = preferred[0], preferred[1:]
		}
		socket, err := net.ListenPacket("udp", Address(port))
		if err != nil {
			continue
		}
		if isFree(port) {
			reserved[port] = socket
			return port, nil
		}
		_ = socket.Close()
	}
	return 0, errors.New("loopback: no free port")
}

// isFree reports whether nothing listens on the port. It blocks forks meanwhile: a new child
// process would have a copy of the listener until its exec, and the port would be in use until
// then.
func isFree(port int) bool {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	listener, err := net.Listen("tcp", Address(port))
	if err != nil {
		return false
	}
	return listener.Close() == nil
}

// Listen reserves a port and calls listen with it, and tries up to five ports if other programs
// have taken them. It returns the port, which the caller must Release, or the last error.
func Listen(listen func(port int) error) (port int, err error) {
	for range 5 {
		port, err = Port()
		if err != nil {
			return 0, err
		}
		err = listen(port)
		if err == nil {
			return port, nil
		}
		Release(port)
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	return 0, err
}

// Release ends the reservation of a port. A second call does nothing.
func Release(port int) {
	mu.Lock()
	defer mu.Unlock()
	if socket, ok := reserved[port]; ok {
		_ = socket.Close()
		delete(reserved, port)
	}
}

// Address returns the host:port of a port on 127.0.0.1.
func Address(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
