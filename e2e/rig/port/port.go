// Package port hands out loopback ports to the programs that tests and benchmarks start.
package port

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
)

// The ports are below the kernel's range of ephemeral ports: repeated attempts to connect to an ephemeral port can
// connect to themselves and thereby occupy it.
const (
	minPort = 10_000
	maxPort = 30_000

	// blockSize is how many ports a process claims at once. The first one stays open to mark the claim.
	blockSize = 100
)

var claimed struct {
	mu        sync.Mutex
	next, end int // the unused part of the claimed block
	above     int // the blocks below were tried
	sign      []net.Listener
}

// Free returns a port that is unused on TCP and, for gossip, on UDP. While this process lives, no process that uses
// this package gets the same port again, so nobody takes it before it is opened.
func Free() (int, error) {
	claimed.mu.Lock()
	defer claimed.mu.Unlock()
	for {
		if claimed.next == claimed.end {
			if err := claim(); err != nil {
				return 0, err
			}
		}
		at := claimed.next
		claimed.next++
		if isFree(at) {
			return at, nil
		}
	}
}

// claim claims the next block that no other process has.
func claim() error {
	for at := max(claimed.above, minPort); at < maxPort; at += blockSize {
		claimed.above = at + blockSize
		l, err := net.Listen("tcp", address(at))
		if err != nil {
			continue
		}
		claimed.sign = append(claimed.sign, l)
		claimed.next, claimed.end = at+1, at+blockSize
		return nil
	}
	return errors.New("no port is free from " + strconv.Itoa(minPort) + " to " + strconv.Itoa(maxPort))
}

func isFree(at int) bool {
	l, err := net.Listen("tcp", address(at))
	if err != nil {
		return false
	}
	defer l.Close()
	u, err := net.ListenPacket("udp", address(at))
	if err != nil {
		return false
	}
	u.Close()
	return true
}

func address(at int) string { return fmt.Sprintf("127.0.0.1:%d", at) }
