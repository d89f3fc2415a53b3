package sshtest

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// maxInFlight is how many pieces each direction of a delayed connection holds. That is more than the window of ssh.
const maxInFlight = 1024

// AddDistantHost adds the host "far", which is h1 at a longer round trip. The kernel may lack netem, so a relay delays the bytes.
func (n *Network) AddDistantHost(roundTrip time.Duration) (stop func(), err error) {
	l, err := onUserMachine(n, func() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:22") })
	if err != nil {
		return nil, err
	}
	n.Relay(l, roundTrip)
	return func() { _ = l.Close() }, n.Configure("Host far\nHostName 127.0.0.1\n")
}

// Configure adds lines to the user's configuration of ssh.
func (n *Network) Configure(lines string) error {
	config, err := os.OpenFile(filepath.Join(filepath.Dir(n.Bin), "config"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = config.WriteString(lines)
	return errors.Join(err, config.Close())
}

// Relay connects the clients of a listener to h1, until that is closed. cut breaks the connections so far.
func (n *Network) Relay(l net.Listener, roundTrip time.Duration) (cut func()) {
	var conns sync.Map
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := onUserMachine(n, func() (net.Conn, error) { return net.Dial("tcp", "10.9.1.2:22") })
			if err != nil {
				_ = near.Close() // ssh reports that
				continue
			}
			conns.Store(near, nil)
			go delay(near, far, roundTrip/2)
			go delay(far, near, roundTrip/2)
		}
	}()
	return func() {
		for conn := range conns.Range {
			_ = conn.(net.Conn).Close() // it may be closed
		}
	}
}

// onUserMachine creates a socket in the network namespace of the user.
func onUserMachine[Socket any](n *Network, create func() (Socket, error)) (socket Socket, err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread() // the hosts would die with a thread that has started them
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return socket, err
	}
	defer own.Close()
	users, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", n.anchor.PID()))
	if err != nil {
		return socket, err
	}
	defer users.Close()
	if err := unix.Setns(int(users.Fd()), unix.CLONE_NEWNET); err != nil {
		return socket, err
	}
	socket, err = create()
	return socket, errors.Join(err, unix.Setns(int(own.Fd()), unix.CLONE_NEWNET))
}

// delay copies one direction of a connection, and then closes it.
func delay(from, to net.Conn, by time.Duration) {
	type piece struct {
		data []byte
		due  time.Time
	}
	pieces := make(chan piece, maxInFlight)
	go func() {
		defer close(pieces)
		buffer := make([]byte, 256<<10)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			pieces <- piece{bytes.Clone(buffer[:n]), time.Now().Add(by)}
		}
	}()
	defer to.Close()
	for p := range pieces {
		// This is the simulated network latency.
		time.Sleep(time.Until(p.due))
		_, _ = to.Write(p.data) // the other direction notices the end
	}
}
