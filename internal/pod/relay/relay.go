// Package relay is the one pod through which all others get the agent, and reach a server outside of Kubernetes. Their TLS passes through
// it and through one exec of the API server, which may be replaced at any time.
package relay

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/sheaf-run/agent/internal/network/tunnel"
)

const (
	// Name follows `agent plugin` for [Main].
	Name = "pod-relay"
	// PipeName does so for [PipeMain].
	PipeName = "pod-pipe"
	// RPCPort is where the other pods reach the server.
	RPCPort = "7611"
	// AgentPort is where they get the agent.
	AgentPort = "7610"
	// OwnProgram is the file that [ServeAgent] sends.
	OwnProgram = "/proc/self/exe"
	// LauncherTimeout is how long the relay outlives its launcher. Kubernetes then deletes all that it owns.
	LauncherTimeout = time.Minute

	pipeAddress = "127.0.0.1:7613"
	// startTimeout is how long a pipe waits for the relay to listen.
	startTimeout = 10 * time.Second
)

// Main runs the relay.
func Main() int {
	var listeners []net.Listener
	for _, address := range []string{":" + RPCPort, ":" + AgentPort, pipeAddress} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		listeners = append(listeners, l)
	}
	var current atomic.Pointer[yamux.Session]
	go ServeRPC(listeners[0], func() (net.Conn, error) {
		if s := current.Load(); s != nil {
			return s.Open()
		}
		return nil, net.ErrClosed
	})
	go ServeAgent(listeners[1])
	go serve(listeners[2], func(c net.Conn) {
		s := newSession(c, yamux.Client)
		if old := current.Swap(s); old != nil {
			_ = old.Close() // it may be broken
		}
		<-s.CloseChan()
	})
	for seen := time.Now(); time.Since(seen) < LauncherTimeout; time.Sleep(time.Second) {
		if s := current.Load(); s != nil && !s.IsClosed() {
			seen = time.Now()
		}
	}
	return 0
}

// serve handles each connection concurrently, and then closes it.
func serve(l net.Listener, handle func(net.Conn)) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			handle(c)
		}()
	}
}

// PipeMain joins stdin and stdout to the relay of this pod.
func PipeMain() int {
	c, err := net.Dial("tcp", pipeAddress)
	for began := time.Now(); err != nil && time.Since(began) < startTimeout; {
		time.Sleep(50 * time.Millisecond)
		c, err = net.Dial("tcp", pipeAddress)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	go func() {
		defer c.Close()
		_, _ = io.Copy(c, os.Stdin) // any end is that of the pipe
	}()
	_, _ = io.Copy(os.Stdout, c)
	return 0
}

// Forward connects the pods behind a pipe to a server, until the pipe ends. It fails if the relay has never answered.
func Forward(pipe io.ReadWriteCloser, dial func() (net.Conn, error)) error {
	s := newSession(pipe, yamux.Server)
	defer s.Close()
	if _, err := s.Ping(); err != nil {
		return fmt.Errorf("the relay does not answer: %w", err)
	}
	ServeRPC(s, dial)
	return nil
}

// ServeRPC joins each connection of a listener to a new one, until the listener is closed.
func ServeRPC(l net.Listener, dial func() (net.Conn, error)) {
	serve(l, func(client net.Conn) {
		if server, err := dial(); err == nil {
			tunnel.Splice(client, server)
		}
	})
}

// ServeAgent hands the program of this process to the pods, until the listener is closed.
func ServeAgent(l net.Listener) {
	files := &http.Server{ReadHeaderTimeout: LauncherTimeout,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, OwnProgram) })}
	_ = files.Serve(l) // the pods report that they cannot reach it
}
