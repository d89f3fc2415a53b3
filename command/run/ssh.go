package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/launch"
	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/tunnel"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// sshPrefix precedes the hosts in the value of -on.
	sshPrefix = "ssh:"
	// sshTokenTTL is the lifetime of a join token, which is renewed for later connections.
	sshTokenTTL = time.Hour
	// joinPoll is how often the nodes are listed while a client starts.
	joinPoll = 20 * time.Millisecond
	// sshLeaveTimeout is how long stopped tasks without checkpoints may take to exit.
	sshLeaveTimeout = 3 * time.Second
	// maxLogins is how many hosts are started concurrently. By default, a jump host drops logins beyond ten.
	maxLogins = 8
	// copyHintDelay is how long copying the agent may take before the user learns about it.
	copyHintDelay = 3 * time.Second
)

// sshHosts supplies a temporary cluster with one node on each host. It ignores the demand: the user has named the hosts, and a wrong one
// is reported before anything runs.
type sshHosts struct {
	*Runner
	hosts     []string
	connector launch.Connector

	// supply sets these.
	client *api.Client
	node   launch.Node
}

func (r *Runner) newSSHTarget(list string) (target, error) {
	s := &sshHosts{Runner: r, hosts: strings.Split(list, ",")}
	if err := sheaf.CheckSSHHosts(s.hosts); err != nil {
		return nil, exit.Usagef("-on %q: %s", r.taskFlags.on, output.WithHint(err))
	}
	var err error
	if s.connector.Binaries, err = launch.OpenBinaries(r.taskFlags.binaries); err != nil {
		return nil, exit.Usagef("%v", err)
	}
	t := r.newTemporaryTarget(s.supply)
	t.temporary.env = map[string]string{"PATH": "${node.attr." + launch.PathAttribute + "}"}
	return t, nil
}

func (s *sshHosts) supply(ctx context.Context, a *localagent.Agent, ready func()) error {
	s.client, s.connector.Serve = a.Client, a.ServePipe
	if !s.remoteFlags.sharedFS {
		s.anySaved = a.GotCheckpoints
	}
	s.node = launch.Node{Args: []string{"-grace", "0s"},
		Token: launch.Tokens(a.Client, api.JoinTokenRequest{Pool: "ssh", TTL: sheaf.Duration(sshTokenTTL)})}
	conns, err := s.connectAll(ctx)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err != nil {
		cancel()
	} else {
		ready()
	}
	var running sync.WaitGroup
	var left atomic.Int32
	left.Store(int32(len(conns)))
	for i, conn := range conns {
		if conn == nil {
			continue
		}
		running.Go(func() {
			lost := s.keep(ctx, s.hosts[i], conn)
			switch {
			case ctx.Err() != nil:
			case left.Add(-1) > 0:
				s.UI.Warnf("lost host %s, whose tasks continue on the others: %v", output.Escape(s.hosts[i]), lost)
			default:
				err = exit.Errorf(exit.Failure, "lost host %s, and no other is left: %v", output.Escape(s.hosts[i]), lost)
			}
		})
	}
	running.Wait()
	return err
}

// connectAll returns a connection for each host, or the first error with those that exist.
func (s *sshHosts) connectAll(ctx context.Context) ([]*launch.Connection, error) {
	var copying atomic.Bool
	s.connector.OnCopy = func(string) { copying.Store(true) }
	defer time.AfterFunc(copyHintDelay, func() {
		if copying.Load() {
			s.UI.Progressf("copying the agent to the hosts; they keep it in ~/.cache/sheaf")
		}
	}).Stop()
	conns := make([]*launch.Connection, len(s.hosts))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxLogins)
	for i, host := range s.hosts {
		group.Go(func() (err error) {
			if conns[i], err = s.connect(ctx, host, true); err != nil {
				return exit.Errorf(exit.Failure, "cannot use host %s: %v", output.Escape(host), err)
			}
			return nil
		})
	}
	return conns, group.Wait()
}

// connect returns once the node of a host is ready.
func (s *sshHosts) connect(ctx context.Context, host string, mayPrompt bool) (*launch.Connection, error) {
	name := fmt.Sprintf("%s-%d", host, time.Now().UnixNano())
	conn, err := s.connector.Connect(ctx, host, name, s.node, mayPrompt)
	if err != nil {
		return nil, err
	}
	for {
		nodes, _, err := s.client.Nodes(ctx, api.Read{})
		if err != nil {
			conn.Stop(0)
			return nil, err
		}
		if slices.ContainsFunc(nodes, func(n sheaf.Node) bool {
			return n.Attributes[sheaf.LaunchAttribute] == name && n.Status == sheaf.NodeReady
		}) {
			return conn, nil
		}
		select {
		case <-conn.Done():
			return nil, exitReason(conn)
		case <-time.After(joinPoll):
		}
	}
}

// keep stops the client of a host when ctx is done. Until then it replaces a broken connection, and returns why it cannot.
func (s *sshHosts) keep(ctx context.Context, host string, conn *launch.Connection) (err error) {
	for err == nil {
		select {
		case <-conn.Done():
			if conn.Err() == nil { // somebody wants the machine back
				return exitReason(conn)
			}
			if errors.Is(conn.Err(), tunnel.ErrForeignOutput) { // it would happen again after the next login
				return conn.Err()
			}
			if ctx.Err() == nil {
				s.warnBroken(host)
			}
			conn, err = s.connect(ctx, host, false)
		case <-ctx.Done():
			if s.failureFlags.checkpoint {
				conn.Stop(launch.LeaveTimeout)
			} else {
				conn.Stop(sshLeaveTimeout)
			}
			return ctx.Err()
		}
	}
	return err
}

// warnBroken says what a broken connection costs.
func (s *sshHosts) warnBroken(host string) {
	loss := "start again"
	if s.failureFlags.checkpoint && s.remoteFlags.sharedFS {
		loss = "run again"
	} else if s.failureFlags.checkpoint {
		loss = "start again without what they have added to their checkpoints, which are saved only when a task exits"
	}
	s.UI.Warnf("the connection to %s broke: the tasks that ran there %s", output.Escape(host), loss)
}

func exitReason(conn *launch.Connection) error {
	if err := conn.Err(); err != nil {
		return err
	}
	return errors.New("its client was stopped")
}
