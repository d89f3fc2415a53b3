package kube

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"

	"github.com/sheaf-run/agent/internal/pod/relay"
)

// ownPod is the gateway of a launcher that runs in the namespace of its workers. They reach it without a relay.
type ownPod struct {
	*session
	address    string
	agent, rpc net.Listener
}

func (o *ownPod) open(ctx context.Context, _ *template) (list, error) {
	name, _ := os.Hostname() // then no pod is found
	var own podStatus
	switch err := o.retry(ctx, func() error { return o.get(ctx, "pods", name, &own) }); {
	case statusOf(err).Code == http.StatusNotFound:
		return nil, fmt.Errorf("find the launcher's own pod: none is called %q\nremove hostname and hostNetwork from it", name)
	case err != nil:
		return nil, fmt.Errorf("find the launcher's own pod: %w", err)
	}
	o.address = own.Status.PodIP
	return ownerReference("v1", "Pod", own.Metadata), nil
}

func (*ownPod) isSending() bool { return false }

func (o *ownPod) start(context.Context) (e endpoints, err error) {
	if o.address == "" {
		return e, errRelayLost // its status lags behind its start
	}
	if o.agent, err = net.Listen("tcp", net.JoinHostPort(o.address, "0")); err != nil {
		return e, err
	}
	if o.rpc, err = net.Listen("tcp", net.JoinHostPort(o.address, "0")); err != nil {
		return e, err
	}
	program, err := os.Open(relay.OwnProgram)
	if err != nil {
		return e, err
	}
	defer program.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, program)
	return endpoints{agent: o.agent.Addr().String(), rpc: o.rpc.Addr().String(), arch: runtime.GOARCH, agentSum: sum.Sum(nil)}, err
}

func (o *ownPod) forward(ctx context.Context, dial func() (net.Conn, error)) error {
	go relay.ServeAgent(o.agent)
	go relay.ServeRPC(o.rpc, dial)
	<-ctx.Done()
	return ctx.Err()
}

func (o *ownPod) close() {
	for _, l := range []net.Listener{o.agent, o.rpc} {
		if l != nil {
			_ = l.Close() // nothing is buffered
		}
	}
}
