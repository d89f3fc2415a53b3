package rpc

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

func TestFailedDialIsReported(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	failed := make(chan struct{}, 1)
	nodes := NewNodes(wire.Dialer{}, func(sheaf.NodeID) { wait.Notify(failed) })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer func() {
		cancel()
		_ = nodes.Run(ctx) // closes the connection
	}()
	client, err := nodes.Client(&sheaf.Node{ID: "n", Address: l.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Space(ctx, &wire.SpaceRequest{}); err == nil {
		t.Fatal("got a response, want a failed dial")
	}
	select {
	case <-failed:
	case <-ctx.Done():
		t.Error("got no report of the failed dial, want one")
	}
}
