// Package kube supplies a pool with pods of each task's own image. Nothing needs to be installed in the cluster.
//
// A gateway hands the agent to the workers, carries their connections, and owns every other object. Outside of Kubernetes that is one Job,
// the relay, which ends by itself when this process is gone. Inside, it is the launcher's own pod. Kubernetes then removes the rest.
package kube

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/sheaf"
)

// DefaultRelayImage has the shell that brings the agent into pods.
const DefaultRelayImage = "busybox:1.37"

// Supplier supplies a stored pool with the launcher "kubernetes". Set its fields before use.
type Supplier struct {
	Client *api.Client
	Pool   string
	// Servers are the RPC addresses that this process dials for the pods; default: those of all servers.
	Servers  []string
	Binaries []*launch.Binary
	// LeaveTimeout is how long the pods may take to leave at the end.
	LeaveTimeout time.Duration
	// Say shows a note. It is called concurrently.
	Say func(string)
	// Command is set if the cluster lasts for one command.
	Command *Command

	images    sync.Map // the last Image of each name, and of each pinned name
	reasons   waitReasons
	dialer    atomic.Pointer[tunnel.Dialer]
	hasOpened bool // a gateway has worked
}

// Command has the settings of a cluster that lasts for one command. Each tag is resolved once, and a shape whose pods cannot work ends the
// supply.
type Command struct {
	// Ready is called with what the cluster has found out about Images, once work may be submitted.
	Images []string
	Ready  func(map[string]Image)
	// Disk is that of tasks which state none; 0 leaves it to Kubernetes.
	Disk sheaf.Size
}

// Run supplies the pool until ctx is done or its pods cannot work, and removes them.
func (s *Supplier) Run(ctx context.Context) error {
	pool, err := s.readPool(ctx)
	if err != nil {
		return err
	}
	if err := s.findServers(ctx, pool); err != nil {
		return err
	}
	c, err := s.connect(ctx, pool.Launcher.Kubectl)
	if err != nil {
		return err
	}
	if c.proxy != nil {
		defer c.proxy.close()
	}
	for rejections := 0; ; {
		err := newSession(s, c, pool).run(ctx)
		if _, isRejected := errors.AsType[nodeRejectionError](err); isRejected {
			rejections++
		} else {
			rejections = 0
		}
		switch {
		case ctx.Err() != nil || isFinal(err):
			return err
		case errors.Is(err, errRelayLost):
			s.Say("the relay's pod is lost, so all pods are replaced, and their tasks start again")
		case rejections > 0 && rejections < maxFailures:
			s.sayWaiting(err.Error())
		case s.Command != nil || !s.hasOpened:
			return err
		default:
			s.Say(err.Error())
		}
		if err := wait.Sleep(ctx, retryDelay); err != nil {
			return err
		}
	}
}

var errOtherLauncher = errors.New("the pool has another launcher now, or other options for kubectl\nstart this command again")

func (s *Supplier) readPool(ctx context.Context) (sheaf.PoolStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	pool, err := s.Client.Pool(ctx, s.Pool)
	if err == nil && !pool.HasPods() {
		err = errOtherLauncher
	}
	return pool, err
}

// awaitDemand is readPool, but the server holds its reply for a while if the pool has no demand.
func (s *Supplier) awaitDemand(ctx context.Context, limit time.Duration) (sheaf.PoolStatus, error) {
	if limit < pollInterval {
		return s.readPool(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, limit+callTimeout)
	defer cancel()
	pool, err := s.Client.AwaitDemand(ctx, s.Pool, limit)
	if err == nil && !pool.HasPods() {
		return s.readPool(ctx)
	}
	return pool, err
}

// isFinal reports whether the pool is gone, or no longer this launcher's to supply.
func isFinal(err error) bool {
	class := sheaf.ClassOf(err)
	return class == sheaf.Denied || class == sheaf.NoIdentity || class == sheaf.NotFound || errors.Is(err, errOtherLauncher)
}

// findServers reads the servers' present addresses from a token. That also shows whether this process may create tokens.
func (s *Supplier) findServers(ctx context.Context, pool sheaf.PoolStatus) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	created, err := s.Client.CreateJoinToken(ctx,
		api.JoinTokenRequest{Pool: s.Pool, Namespaces: pool.Namespaces, Servers: s.Servers, TTL: sheaf.Duration(time.Second)})
	if err != nil {
		return fmt.Errorf("create a join token: %w", err)
	}
	_ = s.Client.RevokeJoinToken(ctx, created.ID) // or else it expires
	token, err := tunnel.ParseToken(created.Token)
	if err != nil {
		return err
	}
	s.dialer.Store(tunnel.NewPlainDialer(token.Servers))
	return nil
}

// dial connects to a server for a pod.
func (s *Supplier) dial(ctx context.Context) (net.Conn, error) {
	conn, err := s.dialer.Load().ConnectForClient(ctx)
	if err != nil && ctx.Err() == nil {
		s.sayWaiting("its launcher reaches no server: " + err.Error())
	}
	return conn, err
}

// sayWaiting says each reason once, until nothing waits any more.
func (s *Supplier) sayWaiting(reason string) {
	if reason != "" && s.reasons.add(reason) {
		s.Say("a pod waits: " + reason)
	}
}

// waitReasons are the reasons for which pods have waited.
type waitReasons struct {
	seen sync.Map
	last atomic.Value // a string
}

func (r *waitReasons) add(reason string) (isNew bool) {
	r.last.Store(reason)
	_, isKnown := r.seen.LoadOrStore(reason, true)
	return !isKnown
}

func (r *waitReasons) latest() string {
	reason, _ := r.last.Load().(string)
	return reason
}

func (r *waitReasons) clear() {
	r.seen.Clear()
	r.last.Store("")
}
